// Package notifications tells other services about changes and downloads, with the events of Glance. RabbitMQ receives them in
// the format of oslo.messaging, so that Ceilometer and other consumers work unchanged. Webhooks receive them as CloudEvents.
//
// Source builds the events of changes. The registry stores them in the transaction of the change. Relay delivers them: for each
// target, one node of the cluster has a claim, reads the oldest events, and removes them after the target has accepted them.
// Queue collects the events of downloads and audited requests in memory and stores them in batches.
//
// Guarantees:
//   - No request waits for a target. If the queue of a dead target is too long, the oldest events are dropped, and the log says
//     so.
//   - An event of a change is delivered at least once. Repeated events have the same id.
//   - Events of one image arrive in the order of its changes. After an error, some may be repeated.
//   - Events contain no locations, tokens or inputs of tasks, because they may hold credentials.
//
// Data that may be lost: events that were dropped from a long queue, and events of the last second of downloads and audited
// requests if a node crashes.
//
// The package has no locks. Run returns after all its goroutines have ended.
package notifications
