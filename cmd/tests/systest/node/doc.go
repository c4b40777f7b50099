// Package node tests a node as its operator sees it: modes, accounts, limits, reloads, status pages, and the commands
// of the manual.
package node
