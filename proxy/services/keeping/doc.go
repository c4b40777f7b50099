// Package keeping applies the rules of stores.ID.keep: each active image that matches a rule of a store gets a copy there.
// The package only decides which copies are missing. It adds copy jobs without a request, and package importing runs them.
//
// Each node writes its rules to the database and reads those of the others. A rule applies while one node has it, so a
// site can have its rules in its own configuration. The transaction that changes a record adds the jobs of that image.
// The service keeper, on one node at a time, finds the changes of Glance and of earlier versions. It reads all images after
// a change of the rules and once a day, and otherwise only the changed ones.
//
// Guarantees:
//
//   - Rules only add copies. They change no property and take no lock.
//   - A copy that somebody has removed does not come back; see registry/sqlstore/keepcopies.go.
//   - All nodes together keep the rate of a site, because they book their transfers in the database.
//   - The rules of a site stay for a week while the site is away.
//
// All state except the notes about former copies may be lost: the next run of the keeper builds it again.
package keeping
