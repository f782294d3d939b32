//! The matrix: each property at each place of a chain, with each form of its first certificate.

use rustls::pki_types::CertificateDer;

use super::issuing::{
    ADDRESS, BASIC, CONSTRAINTS, Form, HOST, KEY_USAGE, MAIL, NAMES, POLICIES, PURPOSES, Subject,
    TRUE, UNKNOWN, URI, der, purposes, sequence,
};

/// A chain, and the right verdicts.
pub(super) struct Case {
    pub(super) name: String,
    pub(super) trusted: Vec<CertificateDer<'static>>,
    pub(super) presented: Vec<CertificateDer<'static>>,
    pub(super) own: Subject,
    pub(super) is_client: bool,
    pub(super) is_server: bool,
    /// Whether it is refused although some versions of etcd accept it.
    pub(super) is_stricter: bool,
}

/// A name, the verdicts, and the change of a certificate.
///
/// The verdicts are for a leaf, an intermediate, the root above one, and the root of a leaf. `y`
/// accepts, `n` refuses, `c` and `s` accept only a client or a server, and `!` refuses what etcd
/// may accept. `-` leaves the case out.
type Property = (&'static str, &'static [u8; 4], fn(Form) -> Form);

const PROPERTIES: &[Property] = &[
    ("ordinary", b"yyyy", |it| it),
    ("expired", b"nnnn", |it| Form { years: [2000, 2001], ..it }),
    ("not yet valid", b"nnnn", |it| Form { years: [2048, 2049], ..it }),
    ("version 1", b"ynyy", Form::version_one),
    ("version 1, expired", b"nnnn", |it| Form { years: [2000, 2001], ..it.version_one() }),
    ("no basic constraints", b"ynnn", |it| it.without(BASIC)),
    ("a client's", b"ynnn", |_| Form::leaf()),
    ("CA:FALSE", b"ynnn", |it| it.with(BASIC, true, sequence(&[]))),
    ("path length 0", b"yyny", |it| it.with(BASIC, true, sequence(&[TRUE, &[2, 1, 0]]))),
    ("path length 1", b"yyyy", |it| it.with(BASIC, true, sequence(&[TRUE, &[2, 1, 1]]))),
    ("no key usage", b"yyyy", |it| it.without(KEY_USAGE)),
    ("no keyCertSign", b"ynnn", |it| it.with(KEY_USAGE, true, vec![3, 2, 7, 0x80])),
    ("no purposes", b"yyyy", |it| it.without(PURPOSES)),
    ("for servers", b"ssss", |it| it.with(PURPOSES, false, purposes(&[1]))),
    ("for clients", b"cccc", |it| it.with(PURPOSES, true, purposes(&[2]))),
    ("for code", b"nnnn", |it| it.with(PURPOSES, false, purposes(&[3]))),
    ("for anything", b"yyyy", |it| it.with(PURPOSES, false, sequence(&[&[6, 4, 85, 29, 37, 0]]))),
    ("unknown extension", b"yyyy", |it| it.with(UNKNOWN, false, vec![5, 0])),
    ("unknown critical extension", b"nnnn", |it| it.with(UNKNOWN, true, vec![5, 0])),
    ("critical policy", b"yyyy", |it| it.with(POLICIES, true, vec![48, 6, 48, 4, 6, 2, 42, 3])),
    ("critical directory constraint", b"nnnn", |it| constrained(it, PERMITTED, &directory())),
    ("another algorithm named", b"nnyy", |it| Form { algorithm: 3, ..it }),
    // etcd does not start with an authority that it cannot parse.
    ("malformed key usage", b"nn--", |it| it.with(KEY_USAGE, false, vec![5, 0])),
    ("malformed address", b"nn--", |it| it.named(&der(ADDRESS, &[1, 2, 3]))),
    ("empty constraints", b"nn--", |it| it.with(CONSTRAINTS, false, sequence(&[]))),
    ("malformed constraint", b"nn--", |it| constrained(it, EXCLUDED, &der(HOST, b"a..b"))),
    ("extension twice", b"!!--", |it| Form {
        extensions: [it.extensions.clone(), it.extensions].concat(),
        ..it
    }),
];

/// The kind of a name, a constraint, the name, and the verdicts if it permits and if it excludes.
type Constraint = (u8, &'static [u8], &'static [u8], &'static [u8; 2]);

const CONSTRAINED_NAMES: &[Constraint] = &[
    (HOST, b"example.org", b"example.org", b"yn"),
    (HOST, b"example.org", b"a.b.EXAMPLE.org", b"yn"),
    (HOST, b"example.org", b"badexample.org", b"ny"),
    (HOST, b".example.org", b"example.org", b"ny"),
    (HOST, b".example.org", b"*.example.org", b"yn"),
    (HOST, b"a.example.org", b"*.example.org", b"n!"),
    (HOST, b"example.org", b"a..example.org", b"nn"),
    (ADDRESS, &[127, 0, 0, 0, 255, 0, 0, 0], &[127, 1, 2, 3], b"yn"),
    (ADDRESS, &[10, 0, 0, 0, 255, 0, 0, 0], &[11, 0, 0, 1], b"ny"),
    (ADDRESS, &[127, 0, 0, 0, 255, 0, 0, 0], &[127; 16], b"nn"),
    (MAIL, b"example.org", b"root@example.org", b"yn"),
    (MAIL, b"app@example.org", b"root@example.org", b"ny"),
    (URI, b"example.org", b"spiffe://user@a.example.org:1/b", b"yn"),
    (URI, b"example.org", b"spiffe://example.com/example.org", b"ny"),
    (URI, b"example.org", b"quorate:1/2", b"nn"),
    (URI, b"example.org", b"https://127.0.0.1", b"nn"),
];

const PERMITTED: u8 = 0xa0;
const EXCLUDED: u8 = 0xa1;

pub(super) fn all() -> Vec<Case> {
    let mut cases = Cases(Vec::new());
    cases.add_properties();
    cases.add_constraints();
    cases.add_choices();
    cases.0
}

struct Cases(Vec<Case>);

impl Cases {
    fn add_properties(&mut self) {
        let authority = Form::authority;
        for (name, verdicts, change) in PROPERTIES {
            let leaf = change(Form::leaf());
            self.chain(format!("leaf: {name}"), verdicts[0], &[leaf.clone(), authority()]);
            if verdicts[3] != b'-' && leaf.algorithm == 2 {
                self.chain(format!("trusted leaf: {name}"), verdicts[0], &[leaf]);
            }
            for (form, leaf) in leaves() {
                let changed = change(authority());
                let middle = [leaf.clone(), changed.clone(), authority()];
                self.chain(format!("{form}, intermediate: {name}"), verdicts[1], &middle);
                let top = [leaf.clone(), authority(), changed.clone()];
                self.chain(format!("{form}, intermediate, root: {name}"), verdicts[2], &top);
                self.chain(format!("{form}, root: {name}"), verdicts[3], &[leaf, changed]);
            }
        }
    }

    fn add_constraints(&mut self) {
        for (kind, base, name, verdicts) in CONSTRAINED_NAMES {
            for (list, verdict) in [PERMITTED, EXCLUDED].into_iter().zip(**verdicts) {
                let limited = constrained(Form::authority(), list, &der(*kind, base));
                let leaf = Form::leaf().named(&der(*kind, name));
                let text = format!("{} by {list:x} {}", name.escape_ascii(), base.escape_ascii());
                let middle = [leaf.clone(), limited.clone(), Form::authority()];
                self.chain(format!("intermediate: {text}"), verdict, &middle);
                let leaf = leaf.with(BASIC, true, sequence(&[TRUE]));
                self.chain(format!("root: {text}"), verdict, &[leaf, Form::authority(), limited]);
            }
        }
        let limited = constrained(Form::authority(), PERMITTED, &der(HOST, b"example.org"));
        for (form, leaf) in leaves() {
            self.chain(format!("{form} without a host"), b'y', &[leaf, limited.clone()]);
        }
        let outside = Form::authority().named(&der(HOST, b"example.com"));
        self.chain("an intermediate's host".into(), b'!', &[Form::leaf(), outside, limited]);
    }

    /// Adds chains that are no plain line from a leaf to a root.
    fn add_choices(&mut self) {
        let valid = &Form::authority();
        let expired = &Form { years: [2000, 2001], ..Form::authority() };
        for name in CHOICES {
            let [own, middle, root, other] = [0, 1, 2, 3].map(|index| self.subject(index));
            let impostor = self.subject(2);
            let leaf = middle.issue(&own, &Form::leaf());
            let mut trusted = vec![root.issue(&root, valid)];
            let mut presented = vec![leaf, root.issue(&middle, valid)];
            match name {
                "y renewed root" => trusted.insert(0, root.issue(&root, expired)),
                "y renewed intermediate" => presented.insert(1, root.issue(&middle, expired)),
                "y namesake of the root" => trusted.insert(0, impostor.issue(&impostor, valid)),
                "y signed twice" => presented.insert(1, other.issue(&middle, valid)),
                "y trusted intermediate" => trusted = presented.split_off(1),
                "y root presented" => presented.extend(trusted.clone()),
                "n intermediate missing" => presented.truncate(1),
                "n forged" => presented[1] = impostor.issue(&middle, valid),
                "n garbage presented" => presented.push(sequence(&[]).into()),
                "n only the presented root is valid" => {
                    presented.append(&mut trusted);
                    trusted.push(root.issue(&root, expired));
                }
                "n cycle" => {
                    presented[1] = other.issue(&middle, valid);
                    for _ in 0..20 {
                        presented.push(middle.issue(&other, valid));
                        presented.push(other.issue(&middle, valid));
                    }
                }
                "! trusted version 1 that another has signed" => {
                    presented.truncate(1);
                    trusted = vec![root.issue(&middle, &Form::leaf().version_one())];
                }
                _ => unreachable!("{name}"),
            }
            self.push(name.into(), name.as_bytes()[0], true, (trusted, presented, own));
        }
    }

    /// Adds a chain from its leaf to its root, which is self-signed and trusted.
    fn chain(&mut self, name: String, verdict: u8, forms: &[Form]) {
        let mut subjects: Vec<_> = (0..forms.len()).map(|index| self.subject(index)).collect();
        let issue = |(index, form)| {
            subjects[(forms.len() - 1).min(index + 1)].issue(&subjects[index], form)
        };
        let mut presented: Vec<_> = forms.iter().enumerate().map(issue).collect();
        let trusted = presented[forms.len() - 1..].to_vec();
        presented.truncate((forms.len() - 1).max(1));
        let has_host = forms[0].extensions.iter().any(|extension| extension.0 == NAMES);
        self.push(name, verdict, has_host, (trusted, presented, subjects.swap_remove(0)));
    }

    fn push(&mut self, name: String, verdict: u8, has_host: bool, parts: Parts) {
        let (trusted, presented, own) = parts;
        let is_client = matches!(verdict, b'y' | b'c');
        let is_server = matches!(verdict, b'y' | b's') && has_host;
        let is_stricter = verdict == b'!';
        if verdict != b'-' {
            self.0.push(Case { name, trusted, presented, own, is_client, is_server, is_stricter });
        }
    }

    /// Returns a subject whose name no other case has, so that one server can trust all roots.
    fn subject(&self, index: usize) -> Subject {
        Subject::new(&format!("{}.{index}", self.0.len()))
    }
}

/// The trusted certificates, the presented ones, and the subject of the first of these.
type Parts = (Vec<CertificateDer<'static>>, Vec<CertificateDer<'static>>, Subject);

/// Each begins with its verdict.
const CHOICES: [&str; 12] = [
    "y renewed root",
    "y renewed intermediate",
    "y namesake of the root",
    "y signed twice",
    "y trusted intermediate",
    "y root presented",
    "n intermediate missing",
    "n forged",
    "n garbage presented",
    "n only the presented root is valid",
    "n cycle",
    "! trusted version 1 that another has signed",
];

fn leaves() -> [(&'static str, Form); 3] {
    let marked = Form::leaf().with(BASIC, true, sequence(&[TRUE]));
    [("leaf", Form::leaf()), ("version 1", Form::leaf().version_one()), ("CA:TRUE", marked)]
}

fn constrained(form: Form, list: u8, base: &[u8]) -> Form {
    form.with(CONSTRAINTS, true, sequence(&[&der(list, &sequence(&[base]))]))
}

fn directory() -> Vec<u8> {
    der(0xa4, &sequence(&[]))
}
