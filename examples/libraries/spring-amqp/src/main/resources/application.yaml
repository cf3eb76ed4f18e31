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
        # A crash counts as a delivery of every message that the process has prefetched.
        prefetch: 1
        # By default, a failed message is requeued at once, forever. This rejects it after six minutes.
        retry:
          enabled: true
          max-retries: 5
          multiplier: 4
          max-interval: 5m
