package pause

import "math/rand/v2"

// turnTakers is the number of nodes that take a turn, on average.
const turnTakers = 3

// IsTurn decides at random whether this node does a repeated check that reads a row for each of these nodes. In a small cluster,
// the result is always true. In a large one, a node reads no more rows on average than in a small one.
func IsTurn(nodes int) bool { return nodes <= turnTakers || rand.N(nodes) < turnTakers }
