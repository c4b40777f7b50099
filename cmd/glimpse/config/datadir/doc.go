// Package datadir keeps the small files in data_dir: the id, the epoch, the starts and the lock of a node, and the mark of a trial.
// Commands read these files beside a running node. Health notices a data folder that fails or hangs.
package datadir
