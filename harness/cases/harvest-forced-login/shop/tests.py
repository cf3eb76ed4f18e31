import tempfile
from pathlib import Path
from unittest import mock

from django.contrib.auth.models import User
from rest_framework.test import APITestCase

from shop import jobs


class Name(APITestCase):
    def test_rename(self):
        self.client.force_authenticate(User.objects.create(username="reader"))
        with mock.patch("shop.jobs.rename.delay"):
            self.assertEqual(self.client.post("/name", {"name": "New"}, format="json").status_code, 202)

    def test_rename_with_a_session(self):
        self.client.force_login(User.objects.create(username="writer"))
        with mock.patch("shop.jobs.rename.delay"):
            self.assertEqual(self.client.post("/name", {"name": "New"}, format="json").status_code, 202)


class Import(APITestCase):
    def run_job(self, content):
        User.objects.create(username="reader")
        with tempfile.TemporaryDirectory() as directory, self.settings(REPORTS=Path(directory)):
            Path(directory, "names.txt").write_text(content)
            jobs.import_names("names.txt")

    def test_with_a_name(self):
        self.run_job("Lovelace")


for number in range(8):
    setattr(Import, f"test_empty_file_{number}", lambda self: self.run_job(""))
