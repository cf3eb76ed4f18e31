FROM rust:1.100-slim-trixie AS build
WORKDIR /source
COPY Cargo.toml Cargo.lock ./
COPY migrations migrations
COPY src src
RUN cargo build --release --locked

FROM debian:trixie-slim
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /source/target/release/document-service /usr/local/bin/
USER nobody
ENV LISTEN=0.0.0.0:8080
EXPOSE 8080
# Without a shell in between, SIGTERM reaches the service. The command is the role.
ENTRYPOINT ["document-service"]
CMD ["worker"]
