package hostdisk

// StartReports is Publish without the socket, which would stop the virtual time.
func (s *Store) StartReports() { s.tasks.Go(s.keepReporting) }
