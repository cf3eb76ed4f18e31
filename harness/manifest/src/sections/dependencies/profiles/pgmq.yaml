# PGMQ: say `table: pgmq.q_NAME`. A message in hand is one that is hidden and was read.
pgmq:
  id: msg_id
  waiting: vt <= clock_timestamp() or read_ct = 0
  in_flight: vt > clock_timestamp() and read_ct > 0
  due: vt <= clock_timestamp()
  claim: read_ct
  calls: pgmq.
