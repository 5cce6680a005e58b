//! Runs the pending migrations on a copy of the database, with the writer that a member uses.

use crate::error::Result;
use crate::export::copy_rows;
use crate::program::Program;
use crate::trouble::Trouble;
use crate::views::View;
use crate::writer::Writer;
use driftless_machine::internal::Trial;
use driftless_typed::{Behaviour, CommandError, Conditions};
use std::time::Instant;

/// An error means that this machine could not try the migrations.
pub(crate) fn run(view: View, program: Program, conditions: Conditions) -> Result<Trial> {
    let mut trial = Trial::default();
    if view.sql().version() == program.version() {
        return Ok(trial);
    }

    let files = view.files().for_trial()?;
    copy_rows(&view, &files.database())??;
    drop(view);

    let mut writer = Writer::open(&files, program)?;
    for version in writer.sql.version() + 1..=program.version() {
        let began = Instant::now();
        if let Err(CommandError(why)) =
            migrate(&mut writer, program.schema[version as usize], conditions)?
        {
            return Ok(Trial { failure: Some(why), ..trial });
        }
        trial.succeeded.push((version, began.elapsed()));
    }
    Ok(trial)
}

fn migrate(
    writer: &mut Writer,
    text: &str,
    conditions: Conditions,
) -> Result<std::result::Result<(), CommandError>> {
    loop {
        writer.begin(Behaviour::Release03)?;
        match writer.attempt_migrations(&[text], conditions) {
            Ok(result) => return Ok(writer.commit().map(|()| result)?),
            // The member needs the space of this copy if its disk is full, so only an error of the data is worth a second attempt.
            Err(why) if matches!(writer.sql.trouble(), Some(Trouble::Data(_))) => {
                writer.abort(why)?;
            }
            Err(why) => return Err(why.into()),
        }
    }
}
