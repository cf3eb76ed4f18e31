#!/usr/bin/env bash
# Runs a command while the broker's image exists. A run with the embedded broker must have filled the cache.
set -euo pipefail
image=rehearsal/kafka-test:1
root=$(mktemp -d)
trap 'rm -rf "$root"; docker rmi "$image" > /dev/null' EXIT
chmod 755 "$root"
mkdir -m 1777 "$root"/{tmp,settings}
mkdir "$root"/{defaults,mounted}
touch "$root"/defaults/{server.properties,log4j2.yaml,tools-log4j2.yaml}
versions=("${XDG_CACHE_HOME:-$HOME/.cache}"/rehearse/kafka/[0-9]*)
cp -R "${versions[-1]}" "$root/libs"
jlink --add-modules java.se,jdk.unsupported --output "$root/java"
{
    ldd /bin/sh "$root"/java/bin/java "$root"/java/lib/{server/libjvm,libzip}.so | grep -o '\s/[^ ]*' | tr -d ' \t' | grep -v "^$root"
    echo /bin/sh
} | sort -u | xargs cp -L --parents --target-directory "$root"
cat > "$root/start" <<'START'
java() { /java/bin/java -XX:TieredStopAtLevel=1 -cp '/libs/*' "$@"; }
[ -e /settings/server.properties ] ||
    java kafka.docker.KafkaDockerWrapper setup --default-configs-dir /defaults --mounted-configs-dir /mounted --final-configs-dir /settings
exec /java/bin/java -XX:TieredStopAtLevel=1 -cp '/libs/*' kafka.Kafka /settings/server.properties
START
tar -c -C "$root" . | docker import --change 'USER 1000' --change 'CMD ["/bin/sh", "-e", "/start"]' - "$image" > /dev/null
"$@"
