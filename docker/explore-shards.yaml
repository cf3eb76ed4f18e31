# Explores in four shards on Kubernetes: an Indexed Job. Put your own image here: one with
# `rehearse`, a PostgreSQL server, your built system and its manifest in /project. The results
# of all shards lie in one volume; `rehearse merge /reports/*/*` puts them together. If a pod
# was retried, name only its last run: duplicate shards are rejected.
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
          # The index of a pod is in JOB_COMPLETION_INDEX, from 0; shards count from 1.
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
