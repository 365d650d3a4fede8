// Package archive stores finished gangs and videos in the blob store after they leave
// Consul, and indexes them for lists and idempotency keys.
//
//	ended/../ID.json           the gang, as the API showed it last
//	ended-in/HOUR/ID           the UTC hour of its end, by which it expires
//	ended-kept/HOUR/ID         the same, once the gang has been found to have files
//	index/ended/SCOPE/../ENTRY an empty object in each list that contains the gang
//	index/ended/progress.json  the hours that may hold gangs without index entries
//	index/ended/NAME.json      the same for another Backfill
//	index/keys/DAY/../KEY.ID   the gangs of an idempotency key
//	index/deleted/DAY/../ID..  videos that were deleted from the archive
//
// Videos have the same layout, with ended-videos in place of ended.
package archive
