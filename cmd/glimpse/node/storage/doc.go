// Package storage opens the database and the image stores of a configuration, for nodes and for commands.
//
// A node calls OpenDB, Open, Stores.OpenOrigin and Stores.OpenOperations, between its other parts. A command calls OpenAdmin,
// which takes the same steps. Process and services.go state what only a node has.
//
// In a cluster, each node records its zoned stores in the database (storedirectory.go). Other nodes and commands then reach
// these stores through that node, without the credentials (farstores.go).
//
// Before a command relies on data that it has written, it asks the running nodes through the database whether they
// read the data too (questions.go, answers.go).
//
// Guarantees:
//
//   - The record of a store contains no secret.
//   - Hypervisors and trials neither ask for work in far stores nor do any.
//   - The package runs no background work itself. A node receives such work through Process.Background.
package storage
