// Package identity authenticates the callers of the Image API. Keystone validates tokens with an OpenStack Identity service.
// TrustedHeaders accepts the headers of a front proxy that has authenticated the caller. None treats every caller as
// an admin, and Local only some accounts of the machine.
//
// KeystoneAuth.Authenticate looks for the token in the cache of its validator. If it is not there, the validator starts a
// validation, for which all requests with the same token wait. WatchLogin checks the login of the service user in the
// background, and Ready reports the result to the health checks. Condition also shows a Keystone that is late or slow.
//
// Guarantees:
//   - Identity headers count only in the mode trusted-headers and only from trusted proxies.
//   - The cache holds hashes of tokens, and no token beyond its expiry. Errors and logs contain neither tokens nor passwords.
//     While Keystone forbids the node to validate tokens, one token stays in memory for Probe.
//   - If Keystone is unavailable, the error is Unavailable and not Unauthenticated, so that clients keep their tokens. Tokens
//     in the cache are accepted for OutageGrace.
//   - A refused password is repeated twice, and then only after minutes or SetCredentials: see pause.Refusal.
//   - A refusal, an error or a delay for one token changes neither Ready nor Condition.
//
// A revoked token is accepted until TokenCacheTime has passed, and for OutageGrace while Keystone is unavailable. If Keystone
// needs longer than two seconds for an answer, the token is accepted until the answer arrives.
//
// Only the validator has a lock for the cache, and sends no request while it holds it. Close cancels the running validations
// and waits for them.
package identity
