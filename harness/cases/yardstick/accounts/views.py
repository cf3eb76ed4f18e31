from rest_framework.authtoken.serializers import AuthTokenSerializer
from rest_framework.decorators import api_view, permission_classes
from rest_framework.response import Response

from . import tasks
from .models import Token


@api_view(["POST"])
@permission_classes([])
def login(request):
    credentials = AuthTokenSerializer(data=request.data)
    credentials.is_valid(raise_exception=True)
    return Response({"token": Token.issue(credentials.validated_data["user"])})


@api_view(["GET", "DELETE"])
def me(request):
    if request.method == "DELETE":
        tasks.erase_customer.delay(request.user.pk)
        return Response(status=202)
    return Response({"email": request.user.email, "points": request.user.points})
