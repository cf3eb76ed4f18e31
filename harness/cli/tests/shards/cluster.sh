#!/usr/bin/env bash
# Runs this directory's worker in two shards on a real cluster, and checks that the merged results
# equal those of an unsharded run. One shard of each run is killed as soon as it has a result.
#
#   harness/cli/tests/shards/cluster.sh image FILE        builds the image, and saves it as FILE
#   harness/cli/tests/shards/cluster.sh kubernetes FILE   tests docker/shards.yaml
#   harness/cli/tests/shards/cluster.sh swarm             tests docker/shards
#
# Run it as root after `cargo build`. It needs jq and Debian's python3. `kubernetes` also needs
# `kubectl` and `ctr` for a disposable cluster whose only node is this machine. CI does not run it.
#
# CASES lists what to run, as COMMAND:VARIANT:EXIT_CODE.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../../../.." && pwd)
export REHEARSE=${REHEARSE:-$root/target/debug/rehearse} IMAGE=localhost/rehearsal-shards-test:1
cases=${CASES:-explore:fixed:0 explore:broken:1 run:broken:1 mutate:fixed:1}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

fail() { echo "FAILED: $*" >&2; exit 1; }
await() {
    local deadline=$((SECONDS + 600))
    until "$@" >/dev/null 2>&1; do
        ((SECONDS < deadline)) || fail "timed out: $*"
        sleep 0.1
    done
}

image() {
    local container python=(/usr/bin/python3 /usr/lib/python3.*)
    IMAGE=rehearsal/process:1 "$root/docker/build" process
    container=$(docker create rehearsal/process:1)
    mkdir "$work/root"
    docker export "$container" | tar -x -C "$work/root"
    docker rm "$container" >/dev/null
    strip -o "$work/root/bin/rehearse" "$REHEARSE"
    { ldd "$REHEARSE" /usr/bin/python3 /usr/lib/python3.*/lib-dynload/*.so | awk '$2 == "=>" { print $3 }' | sort -u
      printf '%s\n' "${python[@]}"; } | xargs cp -RL --parents --target-directory "$work/root"
    tar -c -C "$work/root" . | docker import --change 'ENV PATH=/bin:/usr/bin' - "$IMAGE" >/dev/null
    docker save --output "$1" "$IMAGE"
}

# Prints the results in the directory $1, without times and paths.
results() {
    if [ -e "$1/mutants.json" ]; then
        jq -c '.mutants[] | [.kind, .name, .mark]' "$1/mutants.json" | sort
    else
        jq -c '.scenarios[] | [.name, .verdict, .label, [.evidence[].rule]]' "$1/summary.json" | sort
        jq -c '.coverage, .exit, .counts' "$1/summary.json"
    fi
}

# Succeeds once the second shard has saved a result.
has_result() {
    local run
    run=$(echo "$PWD"/reports/*/2/latest)
    [ -s "$run/points.jsonl" ] || grep -qs '"verdict"' "$run/summary.json" "$run/mutants.json"
}

# Each of the next two functions runs the shards, kills the second one, and merges the results.
kubernetes() {
    kubectl create --dry-run=client --filename "$root/docker/shards.yaml" --output json |
        jq --arg image "$IMAGE" --arg project "$PWD" '
            .spec += { completions: 2, parallelism: 2 }
            | .spec.template.spec.volumes = [
                { name: "reports", hostPath: { path: ($project + "/reports"), type: "DirectoryOrCreate" } },
                { name: "project", hostPath: { path: $project } }]
            | .spec.template.spec.containers[0] |= (
                .image = $image | .args = $ARGS.positional | .resources = {}
                | (.env[] | select(.name == "SHARDS")).value = "2"
                | .volumeMounts += [{ name: "project", mountPath: "/project", readOnly: true }])
        ' --args -- "$@" | kubectl create --filename -
    await has_result
    local pod=(pods --selector batch.kubernetes.io/job-completion-index=1) container
    # Covers both SIGTERM, as in an eviction, and SIGKILL, as when memory runs out.
    if [ "$variant" = fixed ]; then
        kubectl delete "${pod[@]}"
    else
        container=$(kubectl get "${pod[@]}" --output jsonpath='{..containerStatuses[0].containerID}')
        ctr --namespace k8s.io tasks kill --signal KILL "${container#*//}"
    fi
    kubectl wait job/rehearsal-shards --for=jsonpath='{.status.conditions[0].status}'=True --timeout=10m
    kubectl get job,pods
    local uid
    uid=$(kubectl get job/rehearsal-shards --output jsonpath='{.metadata.uid}')
    kubectl delete job/rehearsal-shards --cascade=foreground
    "$REHEARSE" merge "reports/$uid"/*/latest
}

swarm() {
    "$root/docker/shards" 2 "$@" &
    await has_result
    docker kill "$(docker ps --quiet --filter "name=^rehearsal-shards-$!\.1\.")"
    wait $!
}

case ${1:-} in
image) image "${2:?give the file for the image}"; exit ;;
kubernetes) ctr --namespace k8s.io images import "${2:?give the file of the image}" ;;
swarm) ;;
*) fail "usage: cluster.sh image FILE | kubernetes FILE | swarm" ;;
esac
for case in $cases; do
    IFS=: read -r command variant expected <<<"$case"
    arguments=("$command" --jobs 1)
    [ "$command" != explore ] || arguments+=(--fault "kill,lost-reply")
    [ "$command" != mutate ] || arguments+=(--only controls)
    cp -R "$here" "$work/$command-$variant"
    cd "$work/$command-$variant"
    sed -i "s/VARIANT: fixed/VARIANT: $variant/" rehearsal.yaml
    # Leaves time to kill a shard between its first result and its last.
    [ "$command" != explore ] || sed -i 's/^while True:/import time; time.sleep(2)\n&/' worker.py
    sed -i 's/^    When .*/&\n    And 5 seconds pass/' features/labels.feature
    code=0
    "$REHEARSE" "${arguments[@]}" --reports whole >whole.log 2>&1 || code=$?
    [ "$code" = "$expected" ] || fail "$case: the unsharded run exited with $code: $(cat whole.log)"
    code=0
    "$1" "${arguments[@]}" || code=$?
    [ "$code" = "$expected" ] || fail "$case: the merge exited with $code"
    diff <(results whole/latest) <(results reports/latest) || fail "$case: the results differ"
    attempts=(reports/*/2/2*)
    ((${#attempts[@]} == 2)) || fail "$case: the killed shard ran ${#attempts[@]} times instead of 2"
    echo "PASSED: $case, $(results reports/latest | wc -l) equal lines"
done
