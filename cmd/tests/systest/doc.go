// Package systest tests the complete program as its users see it: with real images, real
// clients, a real Keystone and a real Glance. The tests do not import the code of the node.
// They observe its HTTP responses, its folders, its metrics and the requests to its stores.
//
// Each subject has a folder:
//
//   - node: one node and its operator
//   - cluster: nodes that work together, and upgrades
//   - stores: Ceph, Swift, S3 and folders
//   - openstack: stock clients, Keystone, Nova, and a Glance on the same database
//   - upstream: nodes in front of a Glance
//   - clients: pull, push, replicate, attach and mount
//   - integrity: no wrong bytes and no lost images
//   - faults: outages and sick parts
//
// The packages nodetest and faulttest have the helpers that several folders use. Their names end in "test", so that
// cmd/dev/testreport reads them when it selects tests.
//
// Each folder is a process that builds the binary, and starts its own shared servers. So prefer a folder that already
// starts the server that a new test needs.
//
// Tests wait for other processes most of the time, so each test calls t.Parallel if it can. Tests
// can't if they stop a server that other tests use, change the catalog of Keystone, use Ceph, or
// compare durations. Other folders still run at the same time, so no test may use a fixed port or path of the machine.
// A test that compares durations or overloads the machine also calls testenv.TakeTurn.
package systest
