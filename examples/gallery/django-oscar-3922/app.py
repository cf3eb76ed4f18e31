from django.core.management import call_command
from django.db import models, transaction
from oscar import defaults
from oscar.core.application import OscarConfig

import jobs


# Oscar's own configurations import its views, which need most of its other apps.
class Address(OscarConfig):
    name = "oscar.apps.address"


class Catalogue(OscarConfig):
    name = "oscar.apps.catalogue"


class Partners(OscarConfig):
    name = "oscar.apps.partner"


jobs.configure(
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", "__main__.Address", "__main__.Catalogue", "__main__.Partners"],
    USE_TZ=True,
    **{name: value for name, value in vars(defaults).items() if name.startswith("OSCAR_")},
)

from oscar.apps.catalogue.models import Product, ProductClass
from oscar.apps.partner.models import Partner, StockRecord


class Parcel(models.Model):
    id = models.TextField(primary_key=True)

    class Meta:
        app_label = "shop"


def prepare():
    call_command("migrate", skip_checks=True, verbosity=0)
    jobs.create_tables(Parcel)
    product = Product.objects.create(title="Book", product_class=ProductClass.objects.create(name="Books"))
    partner = Partner.objects.create(name="Warehouse")
    StockRecord.objects.create(product=product, partner=partner, partner_sku="book", num_in_stock=10, num_allocated=5)


@transaction.atomic
def ship(parcel):
    # The parcel is stored in the same transaction, so a second delivery changes nothing.
    _, is_new = Parcel.objects.get_or_create(id=parcel)
    if is_new:
        StockRecord.objects.get(partner_sku="book").consume_allocation(1)


jobs.main(prepare, ship)
