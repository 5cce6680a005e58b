//! Runs the pending migrations on a copy of the database, with the writer that a member uses.

use crate::error::Result;
use crate::export::copy_rows;
use crate::program::Program;
use crate::trouble::Trouble;
use crate::views::View;
use crate::writer::Writer;
use driftless_machine::internal::Trial;
use driftless_typed::{Behaviour, Conditions, MemberError};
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
        writer.begin(Behaviour::Release03)?;
        match writer.migrate(version, conditions) {
            Ok(()) => writer.commit()?,
            Err(why) if matches!(writer.sql.trouble(), None | Some(Trouble::Data(_))) => {
                let MemberError(why) = why;
                return Ok(Trial { failure: Some(why), ..trial });
            }
            Err(why) => return Err(why.into()),
        }
        trial.succeeded.push((version, began.elapsed()));
    }
    Ok(trial)
}
