stages:
  mailed: { process: worker, after: { dependency: mail, action: MAIL } }
  done: { process: worker, after: { dependency: database, transaction: insert into done } }
terminal:
  done: { stage: done, writes: [MAIL] }
