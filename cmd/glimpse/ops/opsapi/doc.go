// Package opsapi has the messages of the operator API, and the client with which commands call a running node. The handlers
// are in package node. Commands and nodes of this version and of the last release work together, so keep
// the paths and the JSON names that this release uses.
package opsapi
