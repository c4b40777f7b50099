// Package osloconfig reads the configuration files of OpenStack services, with the rules of the
// library oslo.config.
//
// Read parses all files. Get and the similar methods return a setting after the substitution of
// $variables. Unread returns the settings that no method has returned, so that a caller can prove
// that it has missed none.
//
// Guarantees:
//
//   - Get returns the value that the service uses: of several files, the last one wins, and within a
//     file a current name wins over a former one. A test compares all values with the original library.
//   - Errors contain file names and line numbers, but no text from a file, because it may be a
//     password.
//   - The files are only read.
//
// Variables (OS_GROUP__OPTION) count only after UseEnvironment. Two sources of oslo.config are missing: its
// command line, and the drivers of config_source.
package osloconfig
