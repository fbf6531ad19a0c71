services:
  orders: {command: python orders.py, depends_on: [kafka, stock]}
  stock: {command: python stock.py}
environment:
  BUG: ${BUG-}
  PORT: ${STOCK_PORT-8000}
  STOCK: http://stock:${STOCK_PORT-8000}
  MAIL: localhost:${MAIL_PORT-1025}
smtp: localhost:${MAIL_PORT-1025}
topics: [reservations]
inputs:
  - {topic: orders, samples: [{id: "order-{n}"}], count: 18}
seconds: 4
