spring:
  datasource:
    url: jdbc:postgresql://localhost:5432/shop
    username: shop
    password: shop
  jpa:
    open-in-view: false
  rabbitmq:
    publisher-confirm-type: simple
    listener:
      simple:
        # By default, a failed message is requeued at once, forever. This rejects it after three retries.
        retry:
          enabled: true
