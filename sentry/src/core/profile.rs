//! Encodes the certificates that sentry creates: leaf, issuer and root.
//!
//! They are written field by field, because the issuer name of a leaf must have the same bytes as the issuer's subject
//! (docs/compatibility/sentry.md#issuer-names). Nothing of a CSR except its public key gets into a certificate.

use identity::SpiffeId;
use time::OffsetDateTime;
use yasna::models::{GeneralizedTime, UTCTime};
use yasna::{DERWriter, DERWriterSeq, Tag};

use super::keys::{KeyType, PublicKey, oid, write_signature_algorithm};
use super::validity::Validity;

const KEY_USAGE: &[u64] = &[2, 5, 29, 15];
const EXTENDED_KEY_USAGE: &[u64] = &[2, 5, 29, 37];
const BASIC_CONSTRAINTS: &[u64] = &[2, 5, 29, 19];
const SUBJECT_KEY_ID: &[u64] = &[2, 5, 29, 14];
const AUTHORITY_KEY_ID: &[u64] = &[2, 5, 29, 35];
const SUBJECT_ALT_NAME: &[u64] = &[2, 5, 29, 17];
const SERVER_AUTH: &[u64] = &[1, 3, 6, 1, 5, 5, 7, 3, 1];
const CLIENT_AUTH: &[u64] = &[1, 3, 6, 1, 5, 5, 7, 3, 2];
const ORGANIZATION: &[u64] = &[2, 5, 4, 10];
/// Dapr's extension, below the enterprise number of the CNCF.
const IMAGES: &[u64] = &[1, 3, 6, 1, 4, 1, 57683, 100, 1];

/// Fields of the signer that a certificate repeats.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Signer {
    /// Encoded as in the signer's certificate.
    pub subject: Vec<u8>,
    /// `None` if the signer's certificate has none.
    pub key_id: Option<Vec<u8>>,
    pub key_type: KeyType,
}

/// Random bytes of a serial number.
pub type Serial = [u8; 16];

#[derive(Debug)]
pub struct Leaf<'a> {
    /// The only URI SAN.
    pub id: &'a SpiffeId,
    pub dns: &'a [String],
    /// The images of the pod, as JSON.
    pub images: Option<&'a str>,
    pub key: &'a PublicKey,
    pub validity: Validity,
    pub serial: Serial,
}

/// Certificate of a CA.
#[derive(Debug)]
pub struct Authority<'a> {
    /// The only part of the subject.
    pub organization: &'a str,
    pub key: &'a PublicKey,
    pub validity: Validity,
    pub serial: Serial,
    pub role: Role,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Root,
    /// Signs the certificates of workloads.
    Issuer,
}

/// The signed part of a leaf.
pub fn leaf_tbs(leaf: &Leaf<'_>, signer: &Signer) -> Vec<u8> {
    let empty_subject = yasna::construct_der(|writer| writer.write_sequence(|_| {}));
    let common = CommonFields { serial: leaf.serial, validity: leaf.validity, subject: &empty_subject, key: leaf.key };
    tbs(&common, signer, |extensions| {
        // digitalSignature
        extension(extensions, KEY_USAGE, true, |w| w.write_bitvec_bytes(&[0x80], 1));
        extension(extensions, EXTENDED_KEY_USAGE, false, |writer| {
            writer.write_sequence(|writer| {
                writer.next().write_oid(&oid(SERVER_AUTH));
                writer.next().write_oid(&oid(CLIENT_AUTH));
            });
        });
        if let Some(key_id) = &signer.key_id {
            extension(extensions, AUTHORITY_KEY_ID, false, |writer| {
                writer.write_sequence(|writer| {
                    writer.next().write_tagged_implicit(Tag::context(0), |w| w.write_bytes(key_id));
                });
            });
        }
        // The SAN is critical because the subject is empty (RFC 5280 4.2.1.6).
        extension(extensions, SUBJECT_ALT_NAME, true, |writer| write_names(writer, leaf));
        if let Some(images) = leaf.images {
            extension(extensions, IMAGES, false, |writer| writer.write_bytes(images.as_bytes()));
        }
    })
}

fn write_names(writer: DERWriter<'_>, leaf: &Leaf<'_>) {
    writer.write_sequence(|writer| {
        for name in leaf.dns {
            writer.next().write_tagged_implicit(Tag::context(2), |w| w.write_ia5_string(name));
        }
        let uri = leaf.id.to_string();
        writer.next().write_tagged_implicit(Tag::context(6), |w| w.write_ia5_string(&uri));
    });
}

/// The signed part of a CA certificate.
pub fn authority_tbs(authority: &Authority<'_>, signer: &Signer, key_id: &[u8]) -> Vec<u8> {
    let subject = subject(authority.organization);
    let common =
        CommonFields { serial: authority.serial, validity: authority.validity, subject: &subject, key: authority.key };
    tbs(&common, signer, |extensions| {
        extension(extensions, KEY_USAGE, true, |writer| match authority.role {
            // digitalSignature, keyCertSign
            Role::Root => writer.write_bitvec_bytes(&[0x84], 6),
            // digitalSignature, keyCertSign, cRLSign
            Role::Issuer => writer.write_bitvec_bytes(&[0x86], 7),
        });
        extension(extensions, BASIC_CONSTRAINTS, true, |writer| {
            writer.write_sequence(|writer| writer.next().write_bool(true));
        });
        extension(extensions, SUBJECT_KEY_ID, false, |w| w.write_bytes(key_id));
    })
}

/// A subject with only an organization. As in upstream, it is a `PrintableString` if possible, or else UTF-8.
pub fn subject(organization: &str) -> Vec<u8> {
    yasna::construct_der(|writer| {
        writer.write_sequence(|writer| {
            writer.next().write_set(|writer| {
                writer.next().write_sequence(|writer| {
                    writer.next().write_oid(&oid(ORGANIZATION));
                    if organization.bytes().all(is_printable) {
                        writer.next().write_printable_string(organization);
                    } else {
                        writer.next().write_utf8_string(organization);
                    }
                });
            });
        });
    })
}

fn is_printable(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b" '()+,-./:=?".contains(&byte)
}

/// Combines the signed part and its signature.
pub fn certificate(tbs: &[u8], key_type: KeyType, signature: &[u8]) -> Vec<u8> {
    yasna::construct_der(|writer| {
        writer.write_sequence(|writer| {
            writer.next().write_der(tbs);
            write_signature_algorithm(key_type, writer.next());
            writer.next().write_bitvec_bytes(signature, signature.len() * 8);
        });
    })
}

struct CommonFields<'a> {
    serial: Serial,
    validity: Validity,
    subject: &'a [u8],
    key: &'a PublicKey,
}

fn tbs(common: &CommonFields<'_>, signer: &Signer, extensions: impl FnOnce(&mut DERWriterSeq<'_>)) -> Vec<u8> {
    yasna::construct_der(|writer| {
        writer.write_sequence(|writer| {
            writer.next().write_tagged(Tag::context(0), |writer| writer.write_u8(2));
            writer.next().write_bigint_bytes(&common.serial, true);
            write_signature_algorithm(signer.key_type, writer.next());
            writer.next().write_der(&signer.subject);
            writer.next().write_sequence(|writer| {
                write_time(writer.next(), common.validity.not_before);
                write_time(writer.next(), common.validity.not_after);
            });
            writer.next().write_der(common.subject);
            common.key.write_info(writer.next());
            writer.next().write_tagged(Tag::context(3), |writer| writer.write_sequence(extensions));
        });
    })
}

fn write_time(writer: DERWriter<'_>, unix: i64) {
    let time = OffsetDateTime::from_unix_timestamp(unix).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    if (1950..2050).contains(&time.year()) {
        writer.write_utctime(&UTCTime::from_datetime(time));
    } else {
        writer.write_generalized_time(&GeneralizedTime::from_datetime(time));
    }
}

fn extension(writer: &mut DERWriterSeq<'_>, id: &[u64], critical: bool, value: impl FnOnce(DERWriter<'_>)) {
    writer.next().write_sequence(|writer| {
        writer.next().write_oid(&oid(id));
        if critical {
            writer.next().write_bool(true);
        }
        writer.next().write_bytes(&yasna::construct_der(value));
    });
}
