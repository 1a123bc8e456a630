//! Key stores, the verification of certificates, and the principals that they name.
