services:
  redis: { image: redis }
  worker:
    image: python
    command: python3 worker.py --key ${SHELL_TOKEN}
    env_file: settings.env
    environment: { INLINE_SECRET: CANARYinline, COPY: "a-${SHELL_TOKEN}" }
