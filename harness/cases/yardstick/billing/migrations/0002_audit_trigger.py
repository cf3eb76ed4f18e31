from django.db import migrations

TRIGGER = """
create function audit_order_status() returns trigger language plpgsql as $$
begin
    insert into audit_log (action, subject, details, created_at)
    values ('order.' || lower(new.status), 'order:' || new.id, jsonb_build_object('from', old.status), now());
    return new;
end $$;

create trigger audit_order_status after update on billing_order
for each row when (old.status <> new.status) execute function audit_order_status();
"""


def create_trigger(apps, editor):
    if editor.connection.vendor == "postgresql":
        editor.execute(TRIGGER)


class Migration(migrations.Migration):
    dependencies = [("accounts", "0001_initial"), ("billing", "0001_initial")]
    operations = [migrations.RunPython(create_trigger)]
