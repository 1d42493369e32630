# Fails if an application that copies `in` to `out` in the group `billing` loses a rejected write:
#   minikafka run --topic in:3 --topic out:3 -- sh rejected_write.sh python app.py

# A correct application may exit after a failed write. Expiring its session spares the wait for a timeout.
while true; do "$@"; minikafka lab expire billing; sleep 1; done >&2 &
set -e
minikafka wait stable billing
minikafka lab fail produce --topic out --error INVALID_RECORD --count 1
seq 100 | minikafka produce in
minikafka wait hits 1
minikafka wait lag billing
copied=$(minikafka consume out --from beginning --exit-eof | sort -u | wc -l)
echo "$copied of 100 records were copied"
[ "$copied" -eq 100 ]
