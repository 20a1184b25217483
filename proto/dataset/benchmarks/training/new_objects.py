# The tests call the method of a new object each time.
_new_objects = True
