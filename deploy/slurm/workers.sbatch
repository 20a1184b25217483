#!/bin/sh
# Workers for Roundhouse, one in each task of a job array. For eight evaluation workers:
#
#   sbatch --array=1-8 workers.sbatch
#
# Edit the lines below, or override them: flags on the `sbatch` command line take precedence over #SBATCH lines.
# Alternatively, `coordinator alloc slurm` submits workers automatically while jobs are waiting.

#SBATCH --job-name=roundhouse
#SBATCH --nodes=1
#SBATCH --ntasks=1
#SBATCH --time=2:00:00
# Evaluation workers run one program on each core, and fewer if memory is short. They need three times the memory limit of
# a program, which is 4 GiB in some benchmarks. Generation workers need one core and 1 GiB.
#SBATCH --cpus-per-task=8
#SBATCH --mem=12G
# Slurm sends SIGTERM this many seconds before the allocation ends, or up to a minute earlier. The worker then finishes
# what it can, and accepts no new jobs. `B:` keeps the signal from reaching the programs in the sandbox.
#SBATCH --signal=B:TERM@60
##SBATCH --partition=NAME
##SBATCH --account=NAME

# `eval` runs programs, and `gen` calls the model.
role="eval"
# The number of concurrent jobs. Use 8 or more for `gen`, which mostly waits for the model.
slots=$SLURM_CPUS_ON_NODE
# The coordinator writes this file to `security/access` in its data directory. The nodes must be able to read it.
access=$HOME/worker.access
# Extra flags for `worker join`. Example for `gen`: --endpoint mine=http://HOST/v1 --api-key-file mine=FILE
flags=

# Load the programs' dependencies here, such as a newer Python: module load python

# The end time of the allocation. Older Slurm releases do not set the variable, and `squeue` may list other tasks too.
end=$SLURM_JOB_END_TIME
if [ -z "$end" ]; then
  end=$(squeue --noheader --job "$SLURM_JOB_ID" --format '%A %e' | sed -n "s/^$SLURM_JOB_ID //p")
  end=$(date -d "$end" +%s)
fi

# The worker gets only jobs that fit into the time left, and exits after a minute without a job. `exec` makes it the
# process that receives the signal.
# shellcheck disable=SC2086
exec worker join --role "$role" --slots "$slots" --access "$access" \
  --time-limit $((end - $(date +%s))) --exit-when-idle 60 $flags
