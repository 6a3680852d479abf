-- A deployment looks up the team of each of its workflows.
CREATE INDEX access_of_authors ON access (pattern) WHERE role = 'author';
