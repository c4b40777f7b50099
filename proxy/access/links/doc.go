// Package links signs and checks URLs with which a client downloads one image without a token.
//
// A link of Glimpse contains a Grant and its HMAC. A temporary URL of Swift is made by Ironic, and has keys of its own:
// whoever has such a key can read every image. Nodes store nothing about either kind, so each node with the keys accepts
// every link. The package proxy checks the state of the image at each request.
//
// Errors contain no part of a link. HideSignatures prepares the target of a request for logs.
package links
