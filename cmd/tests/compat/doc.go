// Package compat compares Glimpse with a real Glance, and with its own last release.
//
// # Glance
//
// Both services have their own database
// and their own stores, and receive the same request sequences of the same users. The status
// codes, the headers and the JSON must be equal.
//
// The sequences are in the tables of the *table_test.go files. Each sequence runs alone on its
// images, which are deleted afterwards. ID1 to ID9 in paths and bodies stand for the ids of
// these images.
//
// testdata/differences.txt lists the allowed differences, each with a reason.
//
// testdata also contains the answers of Glance 33, so that the test needs no Glance and takes only
// seconds. A new or changed sequence has no recorded answers and is sent to a real Glance. "make
// compat" sends all sequences to the newest Glance and records its answers again. It fails if an
// entry of differences.txt allows nothing, so the list stays short.
//
// The answers of Glance 25.1, of 2022, are a second reference: the test prints them where they are
// others. There, the newest Glance is right, unless a client needs the old answer.
//
// "make tempest" runs the newest Tempest's tests of the Image API on both services. The results must
// be equal, also those of failed tests.
//
// # The last release
//
// TestBehaviourMatchesLastRelease builds the newest release in bench/testenv/release.go. This version and
// the present one receive the same sequences, and further ones for the extensions of the API and for
// the names of objects in folders, S3 and Swift.
//
// Both versions also run the scripts in the *table_servers_test.go files. For each command, the test
// compares the exit code, the lines or JSON fields of the output, and the messages. It also compares
// which Keystone and which endpoint receive which credentials, and the record and the bytes that
// push uploads. The test fails if no script has a command or a flag of the release. To see what the
// release does in one script:
//
//	go test -tags servers ./cmd/tests/compat -run LastRelease/logins -v -show
//
// The other subjects are the flags of all commands, the operator API, metrics, the answers to
// browsers and during a shutdown, and the meaning of configuration files.
//
// testdata/corrections.txt lists the allowed differences. Each one is a corrected wrong result, a
// clearer message, or an addition. The test fails if an entry allows nothing, so a release empties
// the list.
package compat
