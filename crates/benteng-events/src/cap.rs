//! Alerts of the Common Alerting Protocol, versions 1.1 and 1.2, and feeds of them.
//!
//! An alert may stand alone, in `<alerts>`, in an envelope of EDXL-DE, or in an entry of Atom or RSS; what
//! matters is the element `alert`, wherever it is. Entries that only point to an alert become links.
//!
//! Ours, not `oasiscap`: that crate takes one alert by the schema; agencies send empty elements, wrappers and
//! feeds, and an alert with a mistake is still an alert.
//!
//! Signatures are kept in the payload and **not checked**: that takes the octets as they came and the keys of
//! the authority. Until a door does so, what it takes as an authority's must come from there by TLS.

mod alert;
mod feed;

use crate::decoded::Decoded;
use crate::text;
use crate::xml::{self, Element};

/// Circles of one message at most: each becomes a polygon of sixty times its length.
const CIRCLES_MAX: usize = 10_000;

/// Decodes alerts and feeds of them. One alert is one event, whatever number of languages and areas it has.
///
/// `id`, `source`: `identifier` and `sender`, which name an alert together. `severity`: the highest of all
/// `info`. `title`, `place`: of the `info` in Indonesian, else in the first one's language. `happened` is the
/// earliest `onset`, else `effective`, else `sent`; `until` the latest `expires`; the geometry all polygons and
/// circles. `kind`: by the words of `event`, else by `category`.
///
/// Whatever is not `Actual` has kind `exercise` or `test` and severity `Unknown`: nobody is to run for a drill.
/// An update or a cancellation is an event of its own; `msgType` and `references` of the payload say of which.
/// In the payload all elements that may repeat are lists, also where there is one.
///
/// Refused: alerts without `identifier`, `sender`, `sent`, `status`, `msgType` or `scope`; without the last two
/// nobody could tell what to withdraw and what may be published.
/// Source: <https://docs.oasis-open.org/emergency/cap/v1.2/CAP-v1.2.html>
pub fn decode(body: &[u8]) -> Decoded {
    let mut out = Decoded::default();
    let Some(text) = text::read(body, &mut out) else { return out };
    let (top, fault) = xml::read(&text);
    let mut walk = Walk { at: 0, cut: 0, circles: 0, out };
    walk.within(&top);
    let Walk { at, cut, mut out, .. } = walk;
    if let Some(fault) = fault {
        out.refuse(cut, format_args!("the XML breaks off here: {fault}; what was complete before is taken"));
    } else if at == 0 && !["feed", "rss"].iter().any(|name| top.child(name).is_some()) {
        let root = top.children.first().map_or("no element", |root| &root.name);
        out.refuse(
            0,
            format_args!(
                "there is no `alert` of CAP and no feed of them, but {:?}",
                benteng_telemetry::shown(root)
            ),
        );
    }
    out
}

struct Walk {
    /// Alerts and entries so far.
    at: u64,
    /// The one that the document breaks off in; 0 if in none.
    cut: u64,
    circles: usize,
    out: Decoded,
}

impl Walk {
    fn within(&mut self, parent: &Element) {
        for child in &parent.children {
            match &*child.name {
                "alert" => self.alert(child),
                "entry" | "item" if child.find("alert").is_empty() => self.entry(child),
                _ => self.within(child),
            }
        }
    }

    fn alert(&mut self, alert: &Element) {
        self.at += 1;
        let areas = alert.all("info").flat_map(|info| info.all("area"));
        let circles = self.circles + areas.flat_map(|area| area.all("circle")).count();
        if alert.cut {
            self.cut = self.at;
        } else if circles > CIRCLES_MAX {
            self.out.refuse(self.at, format_args!("a message has {CIRCLES_MAX} circles at most; send fewer"));
        } else {
            self.circles = circles;
            let event = alert::event(alert, self.at, &mut self.out);
            self.out.take(self.at, event);
        }
    }

    fn entry(&mut self, entry: &Element) {
        self.at += 1;
        if entry.cut {
            self.cut = self.at;
            return;
        }
        match feed::link(entry) {
            Some(link) => self.out.links.push(link),
            None => self.out.refuse(self.at, "the entry has neither an `alert` nor a `link` to one"),
        }
    }
}

#[cfg(test)]
mod tests;
