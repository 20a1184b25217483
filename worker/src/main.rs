//! The `worker` program.

fn main() -> std::process::ExitCode {
    roundhouse_proto::release::set_commit(roundhouse_commit::commit!());
    roundhouse_worker::cli::main()
}
