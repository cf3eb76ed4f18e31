services:
  redis: { image: "redis:7" }
  worker:
    image: case-volumes
    command: [/worker]
    volumes: ["./uploads:/uploads", "data:/data"]
volumes:
  data: { name: case-volumes-data, external: true }
