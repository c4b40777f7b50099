package upstream

import "glimpse/proxy/access/identity"

// KeystoneOf returns the Keystone that validates the tokens for an authenticator, or nil. The result of
// Client.Authenticator finds its Keystone with the first request.
func KeystoneOf(auth identity.Authenticator) *identity.KeystoneAuth {
	if a, ok := auth.(*authenticator); ok && a.found.Load() != nil {
		auth = *a.found.Load()
	}
	k, _ := auth.(*identity.KeystoneAuth)
	return k
}
