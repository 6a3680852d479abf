#!/bin/bash
# Runs in a guest, and executes the scripts that the host puts into /share/jobs.
shopt -s nullglob
export HOME=/root PATH=/usr/local/bin:/usr/sbin:/usr/bin
exec 9<> <(:)
while :; do
  for new in /share/jobs/*.new; do
    job=${new%.new}
    mv "$new" "$job.sh"
    (bash -e -o pipefail "$job.sh" < /dev/null > "$job.out" 2> "$job.err"; echo $? > "$job.status") &
  done
  # Unlike `sleep`, this starts no process, which is expensive in a guest.
  read -r -t 0.2 -u 9
done
