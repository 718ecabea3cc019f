package agenda

import "github.com/aquifer-fleet/aquifer/node/job"

// TryLock keeps the scheduler from requeuing or failing a job until Unlock. It returns false if the job is already locked.
func (a *Agenda) TryLock(id job.ID) bool {
	_, locked := a.locked.LoadOrStore(id, nil)
	return !locked
}

// Unlock undoes a successful TryLock.
func (a *Agenda) Unlock(id job.ID) { a.locked.Delete(id) }

// Remove takes a waiting job out of the queue, and calls finish to end the job in the store. The caller must have locked the job
// before reading s. Remove returns false if the job is running or about to join its tenant queue.
func (a *Agenda) Remove(s job.Snapshot, finish func() error) (bool, error) {
	e := job.Entry{Lane: s.Job.Lane(), Order: s.State.Order, ID: s.Job.ID}
	if s.State.DueAt == 0 && !a.Calls.Withdraw(e) {
		return false, nil
	}
	if err := finish(); err != nil {
		return false, err
	}
	if a.Delayed != nil && s.State.Delayed() {
		a.Delayed.Add(-1)
	} else {
		a.Calls.Gone(e.Lane, e.ID)
	}
	return true, nil
}
