// Package metadefs answers the requests of the metadata definitions API. Package proxy
// authenticates the caller, reads the body and sends the response.
//
// Routes lists all requests. Most handlers read a namespace with the definitions that they
// need (registry.Metadefs), check the policy rules for this namespace, and return or change
// the definitions.
//
// Guarantees:
//   - A namespace that the caller may not see gives the same response as one that does not
//     exist.
//   - A change checks the rules in the transaction that writes it. So a namespace that
//     becomes private or protected at the same time is respected.
//   - Changes write only the definitions that the request names. So parallel changes of
//     other definitions are not lost.
package metadefs
