from django.contrib import admin
from django.urls import path

from accounts import views as accounts
from billing import views as billing
from events import views as events

urlpatterns = [
    path("admin/", admin.site.urls),
    path("api/login", accounts.login),
    path("api/me", accounts.me),
    path("api/events/<int:event_id>", events.detail),
    path("api/events/<int:event_id>/poster", events.poster),
    path("api/events/<int:event_id>/bookings", events.book),
    path("api/bookings/<uuid:code>", events.booking),
    path("api/orders/<int:order_id>/pay", billing.pay),
]
