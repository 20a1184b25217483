# Alert rules for Prometheus. ../metrics.md explains the metrics.
# `critical`: runs do not advance, or results may be wrong. `warning`: look at it within the day.

groups:
  - name: roundhouse-coordinator
    rules:
      - alert: RoundhouseCoordinatorMissing
        expr: absent(roundhouse_store_well)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No coordinator reports metrics
          description: Workers finish their jobs and wait for it. Start it again with the same data directory.

      # A cluster is a job of Prometheus. It is expected to have a standby if it had one in the last 7 days.
      - alert: RoundhouseStandbyMissing
        expr: >-
          max_over_time((max by (job) (roundhouse_standby_ready) == 1 and min by (job) (roundhouse_standby) == 0)[7d:5m])
          unless max by (job) (roundhouse_standby_ready) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The cluster {{ $labels.job }} has no standby that can take over"
          description: Start the second coordinator again. If it is running, its log says why it cannot use the store.

      - alert: RoundhouseCoordinatorStuck
        expr: roundhouse_core_answers == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The coordinator {{ $labels.instance }} does not answer"
          description: Its log shows why. A restart loses no results.

      - alert: RoundhouseStoreFailing
        expr: roundhouse_store_well == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The coordinator {{ $labels.instance }} cannot store results"
          description: All runs wait until it can. Usually the disk is full.

      - alert: RoundhouseDiskFillingUp
        expr: >-
          roundhouse_disk_free_bytes < 2 * 1024^3
          or (predict_linear(roundhouse_disk_free_bytes[6h], 24 * 3600) < 0 and roundhouse_disk_free_bytes < 20 * 1024^3)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The coordinator {{ $labels.instance }} runs out of disk space: {{ $value | humanize1024 }}B are left"
          description: "`coordinator runs delete --older-than 30d` deletes old runs."

      - alert: RoundhouseRunDirectoryUnwritable
        expr: roundhouse_runs_unwritten > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The coordinator {{ $labels.instance }} cannot write the directories of {{ $value }} runs"
          description: The results are safe in its state. Check the disk and the permissions of the output directory.

      - alert: RoundhouseStateRepaired
        expr: increase(roundhouse_invariant_repairs_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The coordinator {{ $labels.instance }} repaired its internal state"
          description: This is a bug. Please report it with the coordinator's log.

  - name: roundhouse-jobs
    rules:
      - alert: RoundhouseNoWorkers
        expr: roundhouse_jobs_waiting > 0 unless roundhouse_slots > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} jobs wait, and no worker has the role {{ $labels.role }}"
          description: "Start one with `worker join --role {{ $labels.role }}`."

      - alert: RoundhouseJobsNotAssigned
        expr: >-
          roundhouse_jobs_waiting > 0 and roundhouse_slots_free > 0
          and on (instance, job) roundhouse_runs{state="active"} > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} jobs with the role {{ $labels.role }} wait although slots are free"
          description: "`coordinator status RUN` says why, such as workers with another Python version."

      - alert: RoundhouseJobErrors
        expr: increase(roundhouse_job_errors_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Jobs with the role {{ $labels.role }} were given up as infrastructure errors"
          description: "These problems have no verdict. `coordinator explain RUN PROBLEM` says why, `coordinator retry RUN` repeats them."

      - alert: RoundhouseVerdictsDiffer
        expr: increase(roundhouse_audit_mismatches_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: Repeated tests had other results than the first time
          description: Verdicts may be wrong. Compare the evaluation workers, and whether other programs use their cores.

  - name: roundhouse-workers
    rules:
      - alert: RoundhouseWorkerDisconnected
        expr: roundhouse_worker_link_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The worker {{ $labels.instance }} has no connection to its coordinator"
          description: It keeps its results and reconnects by itself. Check the coordinator and the network.

      - alert: RoundhouseWorkerSpoolGrowing
        expr: roundhouse_worker_spool_bytes > 512 * 1024^2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The worker {{ $labels.instance }} keeps {{ $value | humanize1024 }}B of results that the coordinator has not acknowledged"
          description: "It starts no new jobs above `--spool-limit`, which is 1 GiB by default."

      - alert: RoundhouseModelFailing
        expr: >-
          sum by (endpoint) (rate(roundhouse_worker_model_requests_total{outcome!~"ok|throttled"}[10m]))
          / sum by (endpoint) (rate(roundhouse_worker_model_requests_total[10m])) > 0.5
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to the endpoint {{ $labels.endpoint }} fail"
          description: The logs of the generation workers have the server's answers.
