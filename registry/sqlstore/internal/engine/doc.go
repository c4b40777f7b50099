// Package engine connects to MySQL, MariaDB, Galera or SQLite, and runs statements and transactions.
//
// A Pool watches its server, repeats the transactions that the server rolls back, and gives each error of a driver an image.Kind.
// Other packages keep the Pool, and never its sql.DB, which Reconnect replaces. spares.go decides which idle connections stay open.
// Each failure to connect is an outage; connect.go also delays the logins after a refusal.
//
// A Dialect has the differences between the engines; see mysql*.go and sqlite.go. The folders glance and migrations have the
// tables for each dialect. The package schema creates these tables.
//
// # Why there is no query builder
//
// Only the list needs a dynamic statement, and it consists of conditions that are joined by
// AND. Query builders such as bun insert arguments into the SQL text, where they change
// backslashes and NUL. Glimpse passes them to the driver.
package engine
