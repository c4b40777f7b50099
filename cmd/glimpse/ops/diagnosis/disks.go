package diagnosis

import "glimpse/cachestore/disk"

// diskProblems returns the problems of the node's own disks.
func (s State) diskProblems() (all []Problem) {
	if s.DataFault != disk.Healthy {
		all = append(all, Problem{
			Kind: DataFolderFails, Cause: "data_dir " + string(s.DataFault),
			Remedy: "check the disk of data_dir; the node uses it again when it works",
		})
	}
	if s.DiskFull {
		all = append(all, Problem{Kind: CacheDiskFull, Cause: diskFullCause, Remedy: diskFullRemedy})
	}
	if s.DiskFault != disk.Healthy && (!s.DiskFull || s.DiskFault != disk.Full) {
		effect := ", and downloads continue without it"
		if s.DiskFault == disk.SlowWrites {
			effect = ", and serves only the data that it has"
		}
		all = append(all, Problem{
			Kind: CacheDiskFails, Cause: "the disk cache " + string(s.DiskFault) + effect,
			Remedy: "check the disk of cache.disk.path; the node uses it again when it works",
		})
	}
	if s.CacheTooSmall && !s.DiskFull && s.DiskFault == disk.Healthy {
		all = append(all, Problem{
			Kind: CacheTooSmall, Cause: "the cache is too small, so the image stores send evicted data again",
			Remedy: "increase cache.disk.size, or add nodes",
		})
	}
	const mostImages = 10 // glimpse usage lists all
	for _, id := range s.OftenForwarded[:min(len(s.OftenForwarded), mostImages)] {
		all = append(all, Problem{
			Kind: ImageNotCached, Subject: id,
			Cause:  "the Glance sends image " + id + " for each download, because data_dir has no space for a copy",
			Remedy: "free space in data_dir, or lower cache.disk.size or cache.disk.min_free; see glimpse usage",
		})
	}
	return all
}
