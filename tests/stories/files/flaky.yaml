workflow: flaky
tasks:
  fetch: {shell: "test $GRAMPUS_ATTEMPT = 3", retry: 5}
  hang: {shell: "sleep 1000", timeout: 200ms, after: fetch}
