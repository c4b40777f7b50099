package operations

import "glimpse/proxy/images/farstore"

// Only tests of this package may import farstore.
var _ farStore = (*farstore.Store)(nil)
