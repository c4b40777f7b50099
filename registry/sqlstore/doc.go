// Package sqlstore stores the registry in MySQL, MariaDB, Galera or SQLite. It uses Glance's
// own tables, so a Glance can run on the same database at the same time, or later. Glimpse
// adds tables with the prefix glimpse_. They have no foreign keys to Glance's tables, so
// Glance can purge its rows. RemoveSchema removes them.
//
// DB consists of parts, such as Images, Uploads, Deletions, Caches and Nodes; parts.go lists them. A user takes only
// the parts that it needs. The parts share core, which has the connections and the queries that several parts need.
// Each change runs in a writer, so all parts follow one lock order. DB.Registry joins the parts that change images:
// a node wraps it, to invalidate cached records and to delegate transactions.
//
// Further parts are packages below internal, and internalparts.go connects them:
//
//	engine    connections, transactions, and the differences between MySQL and SQLite
//	schema    migrations and indexes
//	backup    backups and restores
//	search    the ids of a page of an image list
//	metadefs  metadata definitions
//	leases    the node that runs a periodic service
//	urlcipher the encryption of URLs
//
// A write locks the row of the image, reads the record, calls the caller's function, and
// writes only the differences. A record is read with one statement, so its parts always fit
// together.
//
// # Guarantees
//
//   - No acknowledged write is lost. If the outcome of a COMMIT is unknown, the error is
//     Unavailable and the write is not repeated.
//   - A write does not overwrite the changes of another program. Its WHERE clause contains
//     the old status, and unchanged columns are not written.
//   - A transaction that the database rolls back because of another one is repeated.
//   - Both engines refuse text that MySQL's utf8mb3 columns can't store, so that an image
//     can move between them. Only MySQL compares names without regard to case.
//
// Rows are soft-deleted, as in Glance. The name of a property is unique among live and
// deleted rows, so a property or member that returns gets its old row back. A page of a list
// consists of several queries, so it may contain an image that was deleted a moment ago.
//
// # Quotas and events
//
// The usage of a project is always calculated from the images. A transaction that needs storage
// locks the row of the project in glimpse_quota first, and then counts. Events are inserted in
// the transaction of their change, and so are the jobs that read images into the cache by a rule.
//
// # Encrypted URLs
//
// With an EncryptionKey (metadata_encryption_key in Glance), URLs are stored in Glance's
// format: AES with a random initialization vector. The URLs of running uploads are encrypted
// too, because they may contain credentials. Older rows without encryption stay readable,
// and are encrypted by the next write.
//
// The same URL has a different text in each row. To find the images that use a URL, Glimpse
// decrypts all texts, which takes about 1 µs each. An index of hashes
// would be faster, but a Glance that changes a URL would not update it. Glimpse could then
// delete data that an image needs.
//
// # Facts about locations
//
// Pins, hashes, audits and the node that has a file are stored under the id of a location's row. A database can
// use an id again, for example after an administrator has loaded an old backup of Glance's tables. So
// these facts are bound to the image and to the object that the URL names; see locationidentity.go.
//
// # Lock order
//
// First the row of the image, then the rows of its properties, tags, members and locations,
// then rows of glimpse_ tables, the row of a project's quota last. SaveLocator and RenewUpload
// lock only the row of the upload, EndHold only those of the holds, and hash jobs only their own row. PurgeLeftovers uses the
// reverse order; a transaction that fails with a deadlock is repeated. The schema lock is never
// taken inside a transaction.
package sqlstore
