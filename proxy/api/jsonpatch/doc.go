// Package jsonpatch parses the patch documents of the Image API: a subset of RFC 6902 with the v2.1 media type, and an
// older draft with the v2.0 media type. It does not apply the operations to an image.
//
// A parsed document has at most MaxOperations operations. Each operation has a valid kind and path.
package jsonpatch
