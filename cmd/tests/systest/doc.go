// Package systest tests the complete program as its users see it: with real images, real
// clients, a real Keystone and a real Glance. The tests do not import the code of the node.
// They observe its HTTP responses, its folders, its metrics and the requests to its stores.
//
// Tests wait for other processes most of the time, so each test calls t.Parallel if it can. Tests
// can't if they stop a server that other tests use, change the catalog of Keystone, use Ceph, or
// compare durations.
package systest
