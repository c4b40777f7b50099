// Package opsapi has the messages of the operator API, and the client with which commands call a running node. The handlers
// are in package node. Commands and nodes may have different versions, so paths and JSON names never change.
package opsapi
