//! The questions that the reader has cause to ask, and their answers: an explanation with a picture of its moment.

use std::rc::Rc;

use crate::parts::clients::Client;
use crate::parts::explanation::Explanation;
use crate::parts::finding::Finding;
use crate::picture::picture;
use crate::scene::{Question, Reason, Subject, Traffic};
use crate::sight::Sight;
use crate::why;
use crate::words::moment;

/// A question for each client whose answer in this step is old, refused, late or missing.
pub(crate) fn client_questions(sight: &Sight<'_>) -> Vec<Question> {
    let question = |client: &Client| {
        if client.overdue(sight.world).is_some() {
            return Some("Why no answer?".into());
        }
        let answer = client.answer.as_ref()?;
        match answer.finding {
            _ if !sight.story.has_answer(answer) => None,
            Finding::Fine => None,
            Finding::Late => Some("Why so slow?".into()),
            _ => Some(format!("Why “{}”?", answer.word.text)),
        }
    };
    let asked = sight.clients.iter().enumerate();
    let asked: Vec<(usize, String)> =
        asked.filter_map(|(index, client)| Some((index, question(client)?))).collect();
    let labelled = asked.iter().map(|(index, label)| Question {
        label: match asked.len() {
            1 => label.clone(),
            _ => format!("{}: {label}", sight.clients[*index].name),
        },
        subject: Subject::Client(*index),
    });
    labelled.collect()
}

/// Explains the mark with this number. For an action, that is what has followed from it so far.
pub(crate) fn why_mark(sight: &Sight<'_>, number: u32) -> Option<Reason> {
    let entry = sight.story.entries().iter().find(|entry| entry.mark.number == number)?;
    let mut reason = Reason { mark: Some(number), ..Reason::clone(&entry.reason) };
    let timed = entry.action.and_then(|action| sight.world.actions().get(action));
    if let Some(timed) = timed.filter(|_| entry.slider.is_none()) {
        let what = entry.mark.sentence.split(". ").next().unwrap_or_default();
        let (what, dated) = (what.trim_end_matches('.'), format!(" at {}", moment(timed.at)));
        let later = sight
            .story
            .entries()
            .iter()
            .filter(|it| it.mark.number > number && it.action.is_none());
        let mut wrong = later.filter(|it| it.mark.label.tone.is_wrong());
        let sequel = match wrong.find(|it| it.reason.sentence.contains(&dated)) {
            Some(effect) => Reason {
                sentence: format!(
                    "{what}{dated}, which had a part in this: {}",
                    effect.mark.sentence
                ),
                ..Reason::clone(&effect.reason)
            },
            None => illustrated(sight, why::action(sight, timed, what)),
        };
        reason = Reason { picture: reason.picture, mark: reason.mark, ..sequel };
        reason.nodes.extend(entry.group.iter().flat_map(|(nodes, _)| nodes));
    }
    Some(reason)
}

/// Explains why the client with this index is kept waiting, or else its latest answer.
pub(crate) fn why_client(sight: &Sight<'_>, index: usize) -> Option<Reason> {
    let client = sight.clients.get(index)?;
    if let Some(record) = client.overdue(sight.world) {
        return Some(illustrated(sight, why::answer(sight, record)));
    }
    let reason = client.reason.as_ref()?;
    let entry = sight.story.entries().iter().rfind(|entry| Rc::ptr_eq(&entry.reason, reason));
    Some(Reason { mark: entry.map(|entry| entry.mark.number), ..Reason::clone(reason) })
}

/// Joins an explanation with what the stage shows now.
pub(crate) fn illustrated(sight: &Sight<'_>, explanation: Explanation) -> Reason {
    let now = sight.world.now();
    Reason {
        sentence: explanation.sentence,
        period_us: (explanation.steps.first().map_or(now, |(at, _)| *at).0, now.0),
        steps: explanation.steps.into_iter().map(|(at, text)| (moment(at), text)).collect(),
        nodes: explanation.nodes.into_iter().collect(),
        links: explanation.links.into_iter().collect(),
        picture: picture(sight, Traffic::Hidden),
        mark: None,
    }
}

/// A reason that concerns the whole cluster.
pub(crate) fn general_reason(sight: &Sight<'_>, sentence: &str) -> Reason {
    let nodes = sight.cluster.nodes().collect();
    illustrated(sight, Explanation { sentence: sentence.into(), nodes, ..Explanation::default() })
}
