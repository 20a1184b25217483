//! The `coordinator` program.

fn main() -> std::process::ExitCode {
    roundhouse_proto::release::set_commit(roundhouse_commit::commit!());
    roundhouse_coordinator::cli::main()
}
