from django.db import models

import jobs

jobs.configure()

from treebeard.mp_tree import MP_Node


class Category(MP_Node):
    name = models.TextField(unique=True)

    class Meta:
        app_label = "shop"


def prepare():
    jobs.create_tables(Category)
    Category.add_root(name="books").add_child(name="novels")


def add_category(name):
    if not Category.objects.filter(name=name).exists():
        Category.objects.get(name="books").add_child(name=name)


jobs.main(prepare, add_category)
