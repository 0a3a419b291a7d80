//! The segments that a bucket holds, by a listing of its objects.
