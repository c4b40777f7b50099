// Package cluster tests nodes that work together: placement, zones, consistency, certificates and scaling. It also
// tests upgrades from released versions, and the way back.
package cluster
