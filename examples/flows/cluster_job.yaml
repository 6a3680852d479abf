# A cluster for one job. It is removed after a failure and after a cancel, and a retry makes it again.
# Here a folder stands for the cluster: write the commands of yours instead.
workflow: cluster_job
params:
  folder: /tmp/grampus-clusters
  job: wc -l machines
tasks:
  cluster:
    shell: |
      mkdir -p "$CLUSTER" && seq 3 > "$CLUSTER/machines"
      echo "path=$CLUSTER" >> "$GRAMPUS_OUTPUT"
    env: {CLUSTER: "{{ params.folder }}/{{ run.id }}"}
  job:
    shell: cd {{ tasks.cluster.output.path }} && sh -c "$JOB"
    env: {JOB: "{{ params.job }}"}
    timeout: 1h
  tell:
    shell: echo the job has ended as {{ tasks.job.state }}
    after: {ended: job}
  remove:
    shell: rm -r {{ params.folder }}/{{ run.id }}
    cleanup: cluster
    retry: 3
