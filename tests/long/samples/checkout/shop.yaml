services:
  shop:
    command: python shop.py
    environment: {DATABASE: "{home}/shop.db"}
    instances: 1
http: http://pay/charges
before:
  - post: http://shop:8080/login
    body: {user: ann}
    keep: {token: token}
inputs:
  - post: http://shop:8080/orders
    headers: {Authorization: "Bearer {token}"}
    samples: [{item: tea}]
    count: 40
