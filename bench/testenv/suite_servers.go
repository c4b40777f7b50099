//go:build servers || long || ceph

package testenv

const withServers = true
