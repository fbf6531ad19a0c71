services:
  orders:
    command: java Orders
  shipping:
    command: java Shipping
    environment:
      SPRING_KAFKA_CONSUMER_PROPERTIES_SESSION_TIMEOUT_MS: 10000

environment:
  SPRING_DATASOURCE_URL: jdbc:mariadb://db/shop?sslMode=disable
  SPRING_DATASOURCE_USERNAME: shop
instances: 1

stores:
  db:
    url: mariadb://shop@db/shop
    schema: tables.sql

topics: [orders]

inputs:
  - post: http://orders:8080/orders
    samples:
      - {id: "{uuid}", item: tea}
    count: 24
