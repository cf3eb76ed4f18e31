# These defects and their `worth` are model-labelled.

# This short window is Celery's, and no setting closes it.
celery-window:
  worth: harmless
  damage: [{ test: ['after "BRPOP"', 'before "HSET"'] }]

# A user without settings gets no notifications of that organization.
settings-not-retried:
  worth: fix
  causes: [error-not-retried]
  damage: [{ kind: [create_superuser, update_org_user], fault: [rejected, lost-reply] }]
settings-acknowledged-early:
  worth: fix
  causes: [acknowledged-too-early]
  damage: [{ kind: [create_superuser, update_org_user], fault: [kill] }]
# The unique constraint does not cover null columns, and `get_or_create` then fails for that user.
two-global-settings:
  worth: fix
  causes: [check-then-act]
  damage: [{ fault: [race], damage: [duplicated] }]

# The choice of recipients also checks the membership and the role.
settings-not-marked-deleted:
  worth: harmless
  damage: [{ kind: [ns_organization_user_deleted, superuser_demoted], state: [.deleted] }]
# These rows expire, refer to an object that is gone, or are removed by the next run.
rows-remain:
  worth: harmless
  damage: [{ kind: [tasks.delete_], damage: [wrong state] }]
