// Package imageschema checks image properties that the operator describes with JSON schemas,
// as in Glance's file schema-image.json.
//
// Guarantees: New refuses schemas that it can't evaluate or that no property can satisfy.
// Checks never read files and never connect to a server.
package imageschema
