# Runs `rehearse explore` in four shards as a Kubernetes Indexed Job. Use your own image, with
# `rehearse`, a PostgreSQL server, and your built system and its manifest in /project.
# All shards write to one volume. Combine their results with `rehearse merge /reports/*/*`.
# If a pod was retried, pass only its last run, because duplicate shards are rejected.
apiVersion: batch/v1
kind: Job
metadata:
  name: rehearsal-shards
spec:
  completionMode: Indexed
  completions: 4
  parallelism: 4
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: shard
          image: registry.example/project-rehearsal:1
          workingDir: /project
          # JOB_COMPLETION_INDEX counts from 0, and shards count from 1.
          command: [/bin/sh, -c]
          args:
            - |
              shard=$((JOB_COMPLETION_INDEX + 1))
              exec rehearse explore --reports "/reports/$shard" --shard "$shard/4"
          env:
            - { name: REHEARSE_NO_BUILD, value: "1" }
          resources:
            requests: { cpu: "2", memory: 2Gi }
          volumeMounts:
            - { name: reports, mountPath: /reports }
      volumes:
        - name: reports
          persistentVolumeClaim: { claimName: rehearsal-reports }
