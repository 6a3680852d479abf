workflow: pulse
schedule: {every: 1s}
tasks:
  beat: {shell: "echo tick=$GRAMPUS_TICK >> $GRAMPUS_OUTPUT"}
