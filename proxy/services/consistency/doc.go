// Package consistency compares the database with the image stores and the caches. A Checker reports:
//   - locations without their object in the store;
//   - locations with damaged data that no node could repair;
//   - objects that no image uses;
//   - rows and cached data that belong to no image.
//
// It also warns if the id of an image is no longer the name of its correct data.
// In folders, it compares the size of each file with its image. It warns of images whose upload never ends.
//
// It first lists the objects of the stores and looks for their images, some hundred at a time. It remembers one bit for each
// location with an object. Then it reads all locations in the order of their ids, and asks the stores only for the others. So it
// needs little memory and few requests, also for millions of images.
//
// Guarantees:
//   - The Checker changes nothing, unless DeleteUnused is set. Then the reaper checks again that no image uses the objects. It
//     deletes an object only if the key contains the token of an upload in the database. A Glance or another cluster may have
//     written the others, also for images with the same ids.
//   - An unknown object with the id of an image as its name is only a warning, because many clouds have such leftovers of a
//     Glance. After a restore it is a problem: it may be the data of an image that the backup lacks.
//   - An unused object may be the only copy of the image after which it is named. Unless a store confirms other data of
//     this image, the Checker neither deletes the object nor advises that.
//   - Files of other programs are never reported, and neither are objects that a Glance may be writing.
//   - Images that change during the check are not reported, because each problem is checked again.
//   - Data that a service will remove soon is no problem.
//
// A Checker has no locks.
package consistency
