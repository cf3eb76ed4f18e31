# A message is in flight if it has been read and is invisible.
library: PGMQ
default_queue: jobs
postgres:
  queues:
    "{queue}":
      table: pgmq.q_{queue}
      id: msg_id
      waiting: vt <= clock_timestamp() or read_ct = 0
      in_flight: vt > clock_timestamp() and read_ct > 0
      due: vt <= clock_timestamp()
      claim: read_ct
      calls: pgmq.
  signs: [pgmq.]
