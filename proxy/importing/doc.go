// Package importing imports images: staged data, data from a URL or from another Glance, and copies in further stores.
//
// Import checks the request and starts a task in the registry. Staged data is already in the default store. If this node finds
// it there, and nothing else has to be done, the transaction that starts the task also makes the image active, without moving
// data. All other tasks run on a node that has the task's lease. They have up to three steps, and the record of the image shows
// the completed ones:
//
//  1. obtain the data: download it, or convert staged data. The image gets its first location.
//  2. copy the data to the other stores, several at the same time.
//  3. end the task: one transaction removes the lock and makes the image active.
//
// Guarantees:
//
//   - An image is active only if its data is complete and verified in at least one store; with MustSucceed, in all stores.
//     A row is no proof of that: a task first asks the stores for the objects that it has not written itself.
//   - If a node fails, another node claims the task when the lease has expired, and continues after the last complete step. A
//     task that needs the token of its user fails, because tokens are never stored.
//   - While the database does not answer, the node tries again, until another node has claimed the task.
//   - If an import fails, the image is queued again without locations, and the message of the task says why. The same
//     transaction gives the data to the reaper. A failed copy to another store leaves the image as it was.
//   - A Glance on the same database does not start a second import of the image: the property os_glance_import_task is its
//     lock, and RenewTask keeps the lock valid.
//
// Data that may be lost: the data of an import that fails, also if it was staged.
//
// Locks: Service has one for its state. No code holds it during I/O.
package importing
