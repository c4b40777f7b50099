package operations

import "glimpse/proxy/farstore"

// Only tests of this package may import farstore.
var _ farStore = (*farstore.Store)(nil)
