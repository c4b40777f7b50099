// Package quota limits the storage of projects. There are two kinds of limits, as in Glance:
//
//   - user_storage_quota is one number of bytes for every project. Running uploads reserve
//     their storage, so concurrent uploads on several nodes can't exceed it together.
//   - Keystone's unified limits are different for each project. As in Glance, a project may
//     begin an upload while its usage is within the limit, and may exceed the limit with it.
//     Running uploads count here too, so one project exceeds its limit with one upload at
//     most, if the sizes of its uploads are announced.
//
// Check is for operations without an upload of their own: it creates no reservation. Reserve
// is for uploads and copies. A nil *Service has no limits.
//
// Keystone caches the limits of a project for a few seconds. While Keystone does not answer,
// it uses the last known limits. It holds no lock while it sends requests.
package quota
