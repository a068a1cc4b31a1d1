//! Reading of the inputs. They are split on this thread; their objects are decoded on others, and
//! applied here, in order.

use std::collections::VecDeque;
use std::mem::take;
use std::sync::Arc;
use std::thread;

use super::Loader;
use super::decode::{DecodedText, decode_batch};
use super::losses::{Losses, TextState};
use super::outline::Outline;
use crate::batch::{Batch, BatchedText};
use crate::bundle::Preview;
use crate::error::DumpError;
use crate::input::error::InputError;
use crate::input::packing::Member;
use crate::input::piece::Piece;
use crate::input::split::{Stop, cut};
use crate::mark::Mark;
use crate::objects::objects;
use crate::source::Input;
use crate::workers::Workers;

/// Loads the objects of all inputs. `leave_in_files` says whether blocks and handles stay in the files.
/// `tap` gets every batch of texts, on the thread that decodes it.
pub(super) fn read(
    loader: &mut Loader<'_>,
    inputs: &[Input],
    leave_in_files: bool,
    tap: &(dyn Fn(&Batch) + Sync),
    progress: &mut dyn FnMut(u64),
) -> Result<(), DumpError> {
    let mut reading = Reading {
        loader,
        inputs,
        progress,
        read: 0,
        batch: Batch::default(),
        texts: VecDeque::new(),
        losses: Losses::default(),
    };
    thread::scope(|scope| {
        let mut workers = Workers::new(scope, move |batch: &Batch| {
            tap(batch);
            decode_batch(batch, inputs, leave_in_files)
        });
        for (index, input) in inputs.iter().enumerate() {
            input.texts(|member, preview| {
                reading.split(index, member, preview, &mut |batch| workers.start(batch))
            })?;
        }
        if let Some(done) = workers.start(take(&mut reading.batch)) {
            reading.apply(done)?;
        }
        while let Some(done) = workers.oldest() {
            reading.apply(done)?;
        }
        Ok(())
    })?;
    while !reading.texts.is_empty() {
        reading.end_oldest()?;
    }
    reading.losses.finish(reading.loader)
}

type Decoded = (Arc<Batch>, Vec<DecodedText>);

/// A member of an input whose objects are not all applied yet.
struct Text {
    /// Indexes of the input and of the member.
    key: (usize, usize),
    state: TextState,
    outline: Outline,
    /// The error at which splitting has ended. It is reported after those of the objects before it.
    end: Option<InputError>,
}

struct Reading<'a, 'l> {
    loader: &'a mut Loader<'l>,
    inputs: &'a [Input],
    progress: &'a mut dyn FnMut(u64),
    /// Number of the texts of objects that were applied.
    read: u64,
    batch: Batch,
    texts: VecDeque<Text>,
    losses: Losses,
}

impl Reading<'_, '_> {
    /// Splits a member. `decode` takes a full batch, and may return an earlier one.
    fn split(
        &mut self,
        input: usize,
        member: Member<'_>,
        preview: Preview,
        decode: &mut dyn FnMut(Batch) -> Option<Decoded>,
    ) -> Result<(), DumpError> {
        if !preview.is_wanted && !preview.is_data {
            self.losses.skip(member.name);
            return Ok(());
        }
        let key = (input, member.index);
        let mut outline = Outline::default();
        self.texts.push_back(Text {
            key,
            state: TextState::new(member.name, member.origin, preview),
            outline: Outline::default(),
            end: None,
        });
        let end = match member.text {
            Err(error) => Err(Stop::Invalid(error.into())),
            Ok(_) if !preview.is_wanted => Ok(()),
            Ok(mut text) => {
                outline.mark = Mark::from_comments(text.buffered());
                cut(&mut text, &mut |piece| {
                    if let Piece::Object(object) = &piece {
                        self.batch.add(key, object);
                    }
                    outline.take(piece);
                    if self.batch.is_full()
                        && let Some(done) = decode(take(&mut self.batch))
                    {
                        self.apply(done)?;
                    }
                    Ok(())
                })
            }
        };
        let end = match end {
            Ok(()) => None,
            Err(Stop::Invalid(error)) => Some(error),
            Err(Stop::Refused(error)) => return Err(error),
        };
        outline.end(&|list| self.inputs[input].head(key.1, list));
        if let Some(text) = self.texts.back_mut() {
            text.outline = outline;
            text.end = end;
        }
        Ok(())
    }

    fn apply(&mut self, (batch, decoded): Decoded) -> Result<(), DumpError> {
        for ((text, at), objects) in batch.texts().zip(decoded) {
            let key = (at.place.source.input, at.place.source.member);
            while self.texts.front().is_some_and(|text| text.key != key) {
                self.end_oldest()?;
            }
            self.apply_text(text, at, objects)?;
            self.read += 1;
            (self.progress)(self.read);
        }
        Ok(())
    }

    /// Applies the objects of a text.
    fn apply_text(
        &mut self,
        text: &str,
        at: &BatchedText,
        decoded: DecodedText,
    ) -> Result<(), DumpError> {
        let Some(Text { state, .. }) = self.texts.front_mut() else {
            return Ok(());
        };
        for (index, object) in decoded.into_iter().enumerate() {
            let (kind, object) = match object {
                Ok(object) => object,
                Err(error) => {
                    state.record_error(error.offset_by(at.start))?;
                    continue;
                }
            };
            state.object(&kind);
            let whole = || {
                let again = objects(text, at.place.source.form, &|| at.head(self.inputs));
                again
                    .unwrap_or_default()
                    .into_iter()
                    .nth(index)
                    .unwrap_or_default()
            };
            let place = || format!("{}:{}", state.name, at.start.line);
            self.loader.apply(object, &place, &whole)?;
        }
        Ok(())
    }

    /// Ends the oldest member, all of whose objects are applied.
    fn end_oldest(&mut self) -> Result<(), DumpError> {
        let Some(mut text) = self.texts.pop_front() else {
            return Ok(());
        };
        if let Some(error) = text.end {
            text.state.record_error(error)?;
        }
        if self.losses.end(&mut text.state, &text.outline)? {
            self.loader.partly_read.insert(text.key);
        }
        self.loader.coverage.end(&text.state, text.outline)
    }
}
