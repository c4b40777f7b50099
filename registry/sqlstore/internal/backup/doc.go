// Package backup writes the records of the registry to a file, and restores them into a database of any engine.
//
// Backup reads all tables in one transaction, except temporaryTables. Restore inserts rows by
// the names of tables and columns, and never runs migrations on them. Encrypted URLs stay
// encrypted in a backup. Only a database without records may get them in several transactions; see restoreparts.go.
package backup
