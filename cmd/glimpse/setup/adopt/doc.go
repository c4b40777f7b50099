// Package adopt converts the configuration of a Glance to the configuration of a Glimpse node.
//
// Read finds the files and variables, and Convert converts them. Each part of Glance has a file here, such as
// keystone.go and stores.go, which reads its settings and adds keys to the document. Settings that need
// no code are in tables: copied.go for those with an equivalent key, and ignored.go for those without
// effect in Glimpse. The report calls all remaining settings unknown.
//
// Guarantees:
//
//   - Every setting that has a value is either in the document or in the report.
//   - The report contains no value of a setting, because passwords can be anywhere. It contains
//     only the ids of stores and the paths of files.
//   - Deleted images stay restorable as long as any file says, up to the limit of the key (scrubber.go).
//   - The document is valid, or the report names each key that must change.
package adopt
