services:
  shop:
    command: python shop.py
    environment: {DATA: "{home}", BUG: "${BUG-}", PORT: "${SHOP_PORT-8080}", PAY: "http://localhost:${PAY_PORT-8090}"}
http: http://localhost:${PAY_PORT-8090}
before:
  - post: http://shop:${SHOP_PORT-8080}/login
    form: {user: ann, password: "${SHOP_LOGIN-made-up&password-42}"}
    keep: {token: data.jwt}
inputs:
  - steps:
      - post: http://shop:${SHOP_PORT-8080}/carts
        body: {item: "tea-{n}"}
        keep: {cart: id}
      - post: http://shop:${SHOP_PORT-8080}/carts/{cart}/checkout
    headers: {Authorization: "Bearer {token}", Idempotency-Key: "{uuid}"}
    retries: 3
    count: 24
