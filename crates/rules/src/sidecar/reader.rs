//! Reads a pod's annotations as typed values, and never fails. As in upstream's injector, an invalid integer counts as
//! missing and an invalid boolean as false. [`checks`](super::checks) reports such values separately.

use literals::is_truthy;

use super::annotations::Annotation;
use super::parse::{clean_address, low_bits, parse_int};
use super::pod::Pod;

#[derive(Debug, Clone, Copy)]
pub struct Reader<'a>(&'a Pod);

impl<'a> Reader<'a> {
    pub fn new(pod: &'a Pod) -> Self {
        Self(pod)
    }

    /// The annotation's value, which may be empty. `None` if the annotation is missing.
    pub fn opt_text(self, annotation: &Annotation) -> Option<&'a str> {
        self.0.annotation(annotation.key)
    }

    /// The annotation's value, or its default if it is missing.
    pub fn text(self, annotation: &Annotation) -> &'a str {
        self.opt_text(annotation).unwrap_or(annotation.default)
    }

    /// The annotation's value. `None` if it is missing or empty.
    pub fn non_empty(self, annotation: &Annotation) -> Option<&'a str> {
        self.opt_text(annotation).filter(|value| !value.is_empty())
    }

    /// The annotation's value without surrounding quotes and spaces, which may be empty. `None` if the annotation is
    /// missing.
    pub fn opt_address(self, annotation: &Annotation) -> Option<&'a str> {
        self.opt_text(annotation).map(clean_address)
    }

    /// The annotation as a boolean. `None` if it is missing.
    pub fn opt_flag(self, annotation: &Annotation) -> Option<bool> {
        self.opt_text(annotation).map(is_truthy)
    }

    /// The annotation as a boolean, or its default if it is missing.
    pub fn flag(self, annotation: &Annotation) -> bool {
        is_truthy(self.text(annotation))
    }

    /// The annotation as an integer. `None` if it is missing or not an integer.
    pub fn opt_integer(self, annotation: &Annotation) -> Option<i64> {
        parse_int(self.opt_text(annotation)?)
    }

    /// The annotation as an integer, or its default if it is missing or not an integer.
    pub fn integer(self, annotation: &Annotation) -> i64 {
        self.opt_integer(annotation).or_else(|| parse_int(annotation.default)).unwrap_or_default()
    }

    /// Like [`Self::integer`], but truncated to the low 32 bits.
    pub fn int32(self, annotation: &Annotation) -> i32 {
        low_bits(self.integer(annotation))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sidecar::annotations::{
        APP_MAX_CONCURRENCY, APP_PORT, CONFIG, ENABLE_API_LOGGING, ENABLE_METRICS, GRPC_PORT, LOG_LEVEL,
    };

    fn pod(pairs: &[(&Annotation, &str)]) -> Pod {
        let mut pod = Pod::default();
        let pairs = pairs.iter().map(|(annotation, value)| (annotation.key.to_owned(), (*value).to_owned()));
        pod.metadata.annotations = pairs.collect();
        pod
    }

    #[test]
    fn a_bad_integer_keeps_the_default_and_a_wide_one_wraps() {
        let pod = pod(&[(&GRPC_PORT, "eighty"), (&APP_MAX_CONCURRENCY, ""), (&APP_PORT, "4294967297")]);
        let reader = Reader::new(&pod);
        assert_eq!(reader.int32(&GRPC_PORT), 50001);
        assert_eq!(reader.opt_integer(&APP_MAX_CONCURRENCY), None);
        assert_eq!(reader.int32(&APP_PORT), 1);
    }

    #[test]
    fn present_and_empty_differs_from_absent() {
        let pod = pod(&[(&ENABLE_API_LOGGING, ""), (&CONFIG, ""), (&LOG_LEVEL, "")]);
        let reader = Reader::new(&pod);
        assert_eq!(reader.opt_flag(&ENABLE_API_LOGGING), Some(false));
        assert_eq!(reader.opt_flag(&ENABLE_METRICS), None);
        assert!(reader.flag(&ENABLE_METRICS));
        assert_eq!(reader.non_empty(&CONFIG), None);
        assert_eq!(reader.text(&LOG_LEVEL), "");
    }
}
