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
        # By default, a failed message is requeued at once, forever. This rejects it after six minutes.
        retry:
          enabled: true
          max-retries: 5
          multiplier: 4
          max-interval: 5m
