//! `rehearse clean`: removes the processes, files and other resources that earlier runs left
//! behind.

use rehearsal_run::Exit;

use super::{Application, CommandError, Console};

pub(super) fn clean(
    application: &Application,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let mut removed = 0_usize;
    let mut print = |text: &str| {
        removed += 1;
        console.print(&format!("{text}\n"));
    };
    application
        .clean(&mut print)
        .map_err(CommandError::from_step_error)?;
    if removed == 0 {
        console.print("nothing to clean up\n");
    }
    Ok(Exit::Passed)
}
