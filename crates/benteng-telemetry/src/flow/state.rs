//! What exporters told of themselves: templates, sampling, names. It survives restarts.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::netflow::Datagram;
use super::record::Record;
use super::rows::Batch;
use super::sampling::Rates;
use super::template::{Definition, Template};
use crate::decoded::Micros;

/// Exporters' domains that are remembered; the one that was silent for longest goes first.
const DOMAINS_MAX: usize = 4_096;
/// Ports of one exporter and domain. Some take a new one for every datagram.
const PORTS_MAX: usize = 64;
/// Templates of one domain.
const TEMPLATES_MAX: usize = 1_024;
/// Fields, rates and names of all domains together, 8 to 80 octets each.
const WEIGHT_MAX: usize = 1 << 20;
/// Names of applications of one domain, and their length.
const APPLICATIONS_MAX: usize = 8_192;
const NAME_MAX: usize = 64;
/// Sets of one domain that wait for their template, and octets of all that wait.
const HELD_SETS_MAX: usize = 64;
const HELD_OCTETS_MAX: usize = 8 << 20;
/// First octet of the saved form.
const VERSION: u8 = 1;

/// Two exporters behind one address have ports of their own, and one exporter has several domains,
/// each with its own templates (pain 18).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Key {
    pub(super) address: IpAddr,
    pub(super) domain: u32,
    pub(super) port: u16,
}

/// Data that came before its template.
struct Waiting {
    template: u16,
    set: Box<[u8]>,
    datagram: Datagram,
}

/// What one domain told.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Domain {
    pub(super) templates: BTreeMap<u16, Template>,
    pub(super) rates: Rates,
    /// When the exporter started, microseconds: IPFIX tells it in options if at all.
    pub(super) boot: Option<i64>,
    pub(super) applications: BTreeMap<Vec<u8>, String>,
    used: Micros,
    weight: usize,
    #[serde(skip)]
    waiting: VecDeque<Waiting>,
}

/// How many sets wait for their template, and what became of others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Held {
    /// Sets that wait now.
    pub sets: usize,
    /// Octets that they have.
    pub octets: usize,
    /// Sets that were given up since the start, as newer ones needed their place.
    pub dropped: u64,
    /// Sets since the start that were read with the template of another port of their exporter.
    pub borrowed: u64,
}

/// Templates, sampling rates and names that exporters told, by address, domain and port.
///
/// [`save`](Self::save) it now and then: exporters repeat their templates only every some minutes,
/// and until then nothing of theirs can be read.
#[derive(Default)]
pub struct Templates {
    domains: BTreeMap<Key, Domain>,
    weight: usize,
    held: Held,
}

/// A saved state that this version cannot read. Start with an empty one: exporters tell all again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the saved flow templates are damaged or of another version; start without them")]
pub struct UnknownState;

impl Domain {
    /// Learns from an option record: rates, time of start, names of applications. Answers how many
    /// entries are new.
    pub(super) fn learn(&mut self, record: &Record<'_>) -> usize {
        self.boot = record.claim.boot.or(self.boot);
        let mut new = 0;
        if let Some(rate) = record.ratio.rate() {
            let interface = record.flow.input.and_then(|index| u32::try_from(index).ok());
            new += self.rates.learn(record.sampler, interface, rate);
        }
        if let Some((id, name)) = record.application.zip(record.application_name) {
            let name = String::from_utf8_lossy(name);
            let name: String = name.trim_matches(['\0', ' ']).chars().take(NAME_MAX).collect();
            let known = self.applications.contains_key(id);
            if !name.is_empty() && id.len() <= 8 && (known || self.applications.len() < APPLICATIONS_MAX) {
                self.applications.insert(id.to_vec(), name);
                new += usize::from(!known);
            }
        }
        self.weight += new;
        new
    }
}

impl Templates {
    /// What waits for its template.
    pub fn held(&self) -> Held {
        self.held
    }

    /// Sets that wait, by exporter.
    pub fn waiting(&self) -> BTreeMap<IpAddr, usize> {
        let mut waiting = BTreeMap::new();
        for (key, domain) in self.domains.iter().filter(|(_, domain)| !domain.waiting.is_empty()) {
            *waiting.entry(key.address).or_default() += domain.waiting.len();
        }
        waiting
    }

    /// The state as bytes, without what waits.
    pub fn save(&self) -> Vec<u8> {
        postcard::to_vec(&(VERSION, &self.domains)).expect("maps and numbers always serialise into memory")
    }

    /// Reads what [`save`](Self::save) wrote.
    pub fn load(saved: &[u8]) -> Result<Templates, UnknownState> {
        let version = saved.first().filter(|version| **version == VERSION);
        let (_, mut domains): (u8, BTreeMap<Key, Domain>) =
            version.and_then(|_| postcard::from_bytes(saved).ok()).ok_or(UnknownState)?;
        for domain in domains.values_mut() {
            // An exporter cannot tell such a one; a damaged file can, and it would never end.
            domain.templates.retain(|_, template| template.record_min() > 0);
        }
        let weight = domains.values().map(|domain| domain.weight).fold(0, usize::saturating_add);
        Ok(Templates { domains, weight, held: Held::default() })
    }

    /// Takes in what a template set says, and reads the data that waited for it.
    pub(super) fn define(
        &mut self,
        key: Key,
        at: Micros,
        id: u16,
        definition: Definition,
        batch: &mut Batch,
    ) {
        let domain = self.domain(key, at);
        let before = domain.weight;
        let old = domain.templates.get(&id);
        match definition {
            Definition::Is(template) if old == Some(&template) => return,
            Definition::Is(_) if old.is_none() && domain.templates.len() >= TEMPLATES_MAX => {
                batch.refuse(format_args!(
                    "template {id} is one of more than {TEMPLATES_MAX}; restart the exporter"
                ));
            }
            Definition::Is(template) => {
                domain.weight += template.fields.len();
                if let Some(old) = domain.templates.insert(id, template) {
                    domain.weight = domain.weight.saturating_sub(old.fields.len());
                }
            }
            Definition::Withdrawn | Definition::Invalid(_) => {
                if let Some(old) = domain.templates.remove(&id) {
                    domain.weight = domain.weight.saturating_sub(old.fields.len());
                }
                if let Definition::Invalid(why) = definition {
                    batch.refuse(format_args!("template {id} is dropped: {why}"));
                }
            }
        }
        let after = domain.weight;
        self.weight = (self.weight + after).saturating_sub(before);
        self.shrink(key);
        self.release(key, id, batch);
    }

    /// Forgets all templates of a domain, of data or of options (RFC 7011, 8.1).
    pub(super) fn withdraw_all(&mut self, key: Key, options: bool) {
        if let Some(domain) = self.domains.get_mut(&key) {
            let gone = domain.templates.values().filter(|template| template.options == options);
            let weight: usize = gone.map(|template| template.fields.len()).sum();
            domain.weight = domain.weight.saturating_sub(weight);
            self.weight = self.weight.saturating_sub(weight);
            domain.templates.retain(|_, template| template.options != options);
        }
    }

    /// The domain that can read a set: its own or, where an exporter sends data from ports on which
    /// it never told a template, another port's, if all ports agree and the lengths fit.
    fn reader(&mut self, key: Key, template: u16, len: usize) -> Option<&mut Domain> {
        let own = self.domains.get(&key).filter(|domain| !domain.templates.is_empty());
        let home = match own {
            Some(domain) => domain.templates.contains_key(&template).then_some(key)?,
            None => {
                let ports = Key { port: 0, ..key }..=Key { port: u16::MAX, ..key };
                let mut known = self
                    .domains
                    .range(ports)
                    .filter_map(|(key, domain)| Some((*key, domain.templates.get(&template)?)));
                let (home, layout) = known.next()?;
                if !layout.fits(len) || known.any(|(_, other)| other != layout) {
                    return None;
                }
                self.held.borrowed += 1;
                home
            }
        };
        self.domains.get_mut(&home)
    }

    /// Keeps a set until its template comes, in place of older ones if there is no room.
    fn hold(&mut self, key: Key, waiting: Waiting, batch: &mut Batch) {
        let len = waiting.set.len();
        let at = waiting.datagram.sent.arrived;
        let full = self.held.octets + len > HELD_OCTETS_MAX;
        let domain = self.domain(key, at);
        let oldest =
            if full || domain.waiting.len() >= HELD_SETS_MAX { domain.waiting.pop_front() } else { None };
        if let Some(oldest) = &oldest {
            batch.refuse(format_args!(
                "flows of template {} are dropped: {} did not say their layout; shorten its template timeout",
                oldest.template, key.address
            ));
        }
        if let Some(oldest) = oldest {
            self.held.octets -= oldest.set.len();
            self.held.sets -= 1;
            self.held.dropped += 1;
        }
        if self.held.octets + len <= HELD_OCTETS_MAX {
            self.domain(key, at).waiting.push_back(waiting);
            self.held.octets += len;
            self.held.sets += 1;
        } else {
            self.held.dropped += 1;
        }
    }

    fn release(&mut self, key: Key, template: u16, batch: &mut Batch) {
        let Some(domain) = self.domains.get_mut(&key) else { return };
        if domain.waiting.is_empty() || !domain.templates.contains_key(&template) {
            return;
        }
        let (ready, waiting) =
            std::mem::take(&mut domain.waiting).into_iter().partition(|set| set.template == template);
        domain.waiting = waiting;
        let ready: VecDeque<Waiting> = ready;
        for set in ready {
            self.held.sets -= 1;
            self.held.octets -= set.set.len();
            self.weight += domain.records(set.template, &set.set, &set.datagram, batch);
        }
    }

    /// Reads a set of data, or keeps it until its template comes.
    pub(super) fn data(&mut self, key: Key, id: u16, set: &[u8], datagram: &Datagram, batch: &mut Batch) {
        match self.reader(key, id, set.len()) {
            Some(domain) => {
                self.weight += domain.records(id, set, datagram, batch);
                self.shrink(key);
            }
            None => self.hold(key, Waiting { template: id, set: set.into(), datagram: *datagram }, batch),
        }
    }

    fn domain(&mut self, key: Key, at: Micros) -> &mut Domain {
        if !self.domains.contains_key(&key) {
            let ports = Key { port: 0, ..key }..=Key { port: u16::MAX, ..key };
            if self.domains.range(ports.clone()).count() >= PORTS_MAX {
                let oldest = self.domains.range(ports).min_by_key(|(_, domain)| domain.used);
                self.forget(oldest.map(|(key, _)| *key));
            } else if self.domains.len() >= DOMAINS_MAX {
                self.forget(self.oldest_but(key));
            }
        }
        let domain = self.domains.entry(key).or_default();
        domain.used = domain.used.max(at);
        domain
    }

    fn oldest_but(&self, key: Key) -> Option<Key> {
        let others = self.domains.iter().filter(|(other, _)| **other != key);
        others.min_by_key(|(_, domain)| domain.used).map(|(key, _)| *key)
    }

    /// Forgets silent exporters while all together say too much.
    fn shrink(&mut self, but: Key) {
        while self.weight > WEIGHT_MAX {
            let Some(oldest) = self.oldest_but(but) else { return };
            self.forget(Some(oldest));
        }
    }

    fn forget(&mut self, key: Option<Key>) {
        if let Some(domain) = key.and_then(|key| self.domains.remove(&key)) {
            self.weight = self.weight.saturating_sub(domain.weight);
            self.held.sets -= domain.waiting.len();
            self.held.octets -= domain.waiting.iter().map(|waiting| waiting.set.len()).sum::<usize>();
            self.held.dropped += domain.waiting.len() as u64;
        }
    }
}
