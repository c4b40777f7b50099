// Package nodetest has the helpers that several folders of system tests share. They use a node as clients and
// operators do: by its APIs, its commands, its files and its database.
package nodetest
