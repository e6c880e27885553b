package wire

// UnverifiedSuffix ends the name of an author that a client has stated without a token. The name of
// a token has no spaces, so neither can pass for the other.
const UnverifiedSuffix = " (unverified)"
