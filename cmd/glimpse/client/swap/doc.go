// Package swap moves a name from one image to the next. The builds of a name are the images of one project with exactly
// this name.
//
// A new build is created hidden. When its data is complete and checked, Show makes it visible, and then HideReplaced
// hides the builds that it replaces. The Image API has no lock and no conditional change, so the jobs agree by an
// order: see Compare.
//
// A hidden build is one of these:
//
//   - unfinished: it has UnfinishedTag, and was never shown. Its job runs, or was killed.
//   - withdrawn: a person has hidden it. So it is newer than the visible build, or it has WithdrawnTag.
//   - replaced: all others. The file of such a build may become the current one again.
//
// Guarantees:
//
//   - A build is hidden only after an active build that replaces it was seen visible. So an interruption leaves two
//     good builds, and never none. The next HideReplaced ends this state.
//   - After overlapping jobs have ended, exactly one of their builds is visible.
//   - The package deletes no image.
package swap
