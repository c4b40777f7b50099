// Package signature verifies signed images. An image is signed if it has all four of the
// properties img_signature, img_signature_hash_method, img_signature_key_type and
// img_signature_certificate_uuid. The meaning of these properties is that of OpenStack's
// library cursive, which Glance and Nova use.
//
// NewVerifier reads the certificate and returns a Verifier. The caller writes the image's
// bytes to it, in order, and then calls Verify. The source of the bytes does not matter.
//
// Certificates come from a local folder or from Barbican, the key manager of OpenStack.
// Users choose only the UUID of a certificate, never the folder or the address of Barbican.
// As in Glance, neither the issuer nor the validity period of a certificate is checked:
// Nova does that when an instance boots.
//
// Keys on curves over binary fields (SECT409K1 and similar) are not supported, because Go's
// standard library does not have these curves. NIST has deprecated them.
package signature
