import uuid

from accounts import tasks
from accounts.models import AuditEntry, Token

from .base import BoxOfficeTest, create_customer, from_now


class LoginTest(BoxOfficeTest):
    def test_password_gives_a_token(self):
        create_customer("bob", password="correct horse")
        token = self.client.post("/api/login", {"username": "bob", "password": "correct horse"}).data["token"]
        response = self.client.get("/api/me", headers={"Authorization": f"Bearer {token}"})
        self.assertEqual(response.data["email"], "bob@example.org")

    def test_request_updates_last_seen(self):
        self.log_in(self.ada)
        self.client.get("/api/me")
        self.ada.refresh_from_db()
        self.assertGreater(self.ada.last_seen_at, from_now(minutes=-1))

    def test_expired_token_is_refused_and_purged(self):
        self.log_in(self.ada)
        Token.objects.update(expires_at=from_now(days=-1))
        Token.issue(self.organizer)
        self.assertEqual(self.client.get("/api/me").status_code, 401)
        self.assertEqual(tasks.purge_tokens(), 1)


class CustomerTest(BoxOfficeTest):
    def test_points_are_awarded_once(self):
        task_id = str(uuid.uuid4())
        for _ in range(2):
            tasks.award_points.apply_async((self.ada.pk, 100, "apology"), task_id=task_id)
        self.ada.refresh_from_db()
        self.assertEqual(self.ada.points, 100)

    def test_erasure_removes_personal_data(self):
        self.log_in(self.ada)
        self.assertEqual(self.client.delete("/api/me").status_code, 202)
        self.ada.refresh_from_db()
        self.assertEqual((self.ada.email, self.ada.phone, self.ada.tokens.count()), ("", "", 0))
        self.assertEqual(AuditEntry.objects.get().action, "customer.erased")
