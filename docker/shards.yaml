# Runs `rehearse explore` in four shards as a Kubernetes Indexed Job. It needs Kubernetes 1.29.
# Use your own image, with `rehearse`, the servers that your manifest embeds, and your built system
# and its manifest in /project. See "Run shards on Kubernetes" in docs/guides/ci.md.
apiVersion: batch/v1
kind: Job
metadata:
  name: rehearsal-shards
spec:
  completionMode: Indexed
  completions: 4
  parallelism: 4
  # A shard that is killed or has a harness error starts again. The other shards always continue.
  backoffLimitPerIndex: 3
  podFailurePolicy:
    rules:
      - action: Ignore
        onPodConditions: [{ type: DisruptionTarget }]
      # Failed, invalid and inconclusive are results. Another attempt must not replace them.
      - action: FailIndex
        onExitCodes: { operator: In, values: [1, 2, 4] }
  template:
    spec:
      restartPolicy: Never
      # Lets the pod's init process reap orphaned processes.
      shareProcessNamespace: true
      containers:
        - name: shard
          image: registry.example/project-rehearsal:1
          workingDir: /project
          # The command and its options. `run` and `mutate` work in the same way.
          args: [explore]
          command:
            - /bin/sh
            - -c
            - |
              shard=$((JOB_COMPLETION_INDEX + 1))
              reports=/reports/$JOB_UID/$shard
              [ ! -e "$reports/latest" ] || set -- "$@" --resume "$reports/latest"
              exec rehearse "$@" --reports "$reports" --shard "$shard/$SHARDS"
            - shard
          env:
            # This must equal `completions`.
            - { name: SHARDS, value: "4" }
            - { name: REHEARSE_NO_BUILD, value: "1" }
            # Each Job has its own directory, so that it never resumes the results of older code.
            - name: JOB_UID
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['batch.kubernetes.io/controller-uid']" }
          resources:
            requests: { cpu: "2", memory: 2Gi }
          volumeMounts:
            - { name: reports, mountPath: /reports }
      volumes:
        # With several nodes, the claim needs the access mode ReadWriteMany.
        - name: reports
          persistentVolumeClaim: { claimName: rehearsal-reports }
