package evict

// queue is a linked list of nodes. They enter at the head and leave at the tail.
type queue struct {
	head, tail int32
	len        int
	cost       int64
}

func newQueue() queue { return queue{head: noNode, tail: noNode} }

func pushHead[K comparable](a *arena[K], q *queue, i int32) {
	n := a.at(i)
	n.prev, n.next = noNode, q.head
	if q.head != noNode {
		a.at(q.head).prev = i
	} else {
		q.tail = i
	}
	q.head = i
	q.len++
	q.cost += int64(n.cost)
}

func unlink[K comparable](a *arena[K], q *queue, i int32) {
	n := a.at(i)
	if n.prev != noNode {
		a.at(n.prev).next = n.next
	} else {
		q.head = n.next
	}
	if n.next != noNode {
		a.at(n.next).prev = n.prev
	} else {
		q.tail = n.prev
	}
	q.len--
	q.cost -= int64(n.cost)
}
