# Submits only the message M1, and fails for all others.
echo "$2" | grep -q M1 && python3 order.py "$@"
