// Package importing imports images: staged data, data from a URL or from another Glance, and copies in further stores.
//
// Import checks the request and starts a task in the registry. Staged data is already in the default store. If this node finds
// it there, and nothing else has to be done, the transaction that starts the task also makes the image active, without moving
// data. Equal requests for a copy share one task (equal.go).
//
// A task runs on the node that has its lease. It has up to three steps, and the record of the image shows the completed ones:
//
//  1. obtain the data: download it, or convert staged data. The image gets its first location.
//  2. copy the data to the other stores. The task adds a job for each store, or joins the existing one, and is parked until a
//     job ends (plan.go). A node that reaches the store claims the job (copyqueue.go, copyrun.go). The rules of stores add the
//     same jobs, without a task. Only a conversion, and a copy with the token of the user, are work of the task itself.
//  3. end the task: one transaction removes the lock and makes the image active (end.go).
//
// On a far node, a node near the database runs the transactions of copies (delegated.go).
//
// Guarantees:
//
//   - An image is active only if its data is complete and verified in at least one store; with MustSucceed, in all stores.
//     A row is no proof of that: a task first asks the stores for the objects that it has not written itself.
//   - If a node fails, another node claims the task when the lease has expired, and continues after the last complete step. A
//     task that needs the token of its user fails, because tokens are never stored.
//   - While the database does not answer, the node tries again, until another node has claimed the task. An upload that
//     has expired meanwhile begins again.
//   - A run that has lost its lease begins no upload, completes no import, and fails no store.
//   - Copies have their own slots. Projects take turns, whether their work waits in the registry or on a node.
//   - An outage between zones delays a job for at most Config.Patience, and counts as no attempt.
//   - If an import fails, the image is queued again without locations, and the message of the task says why. The same
//     transaction gives the data to the reaper. A failed copy-image with MustSucceed removes its other copies, except those
//     that have clones, or that another request or a rule wants.
//   - The locations have the order of the requests, whichever copy ends first.
//   - A Glance on the same database does not start a second import of the image: the property os_glance_import_task is its
//     lock. It names one of the image's running tasks, and each look of this task at its jobs keeps the lock valid.
//
// Data that may be lost: the data of an import that fails, also if it was staged.
//
// Locks: Service has one each for its state, its running copies, its probes and its equal requests.
// No code holds one during I/O.
package importing
